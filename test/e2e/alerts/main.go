// Command alerts mimics Prometheus, using Prometheus' own parser, rules and query engine. It scrapes members and
// reports which alerts fire.
//
// Usage: alerts RULES.yml JOB/INSTANCE=HOST:PORT …
//
// It prints the simulated minute after each scrape of all members, and the name and severity of each alert that fires.
// The simulated clock advances half a minute per scrape, although scrapes are less than a second apart. Tests therefore
// need not wait ten minutes for an alert, and a busy machine does not affect the result.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/model/textparse"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"
)

const (
	scrapeInterval = 30 * time.Second
	pause          = 700 * time.Millisecond
)

func main() {
	promQL := parser.NewParser(parser.Options{})
	file, errs := rulefmt.ParseFile(os.Args[1], false, model.UTF8Validation, promQL, slog.Default())
	if len(errs) > 0 {
		log.Fatal(errors.Join(errs...))
	}
	var alerts []*alert
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			alerts = append(alerts, &alert{rule: rule, since: map[uint64]time.Time{}})
		}
	}
	var targets []*target
	for _, arg := range os.Args[2:] {
		name, address, _ := strings.Cut(arg, "=")
		job, instance, _ := strings.Cut(name, "/")
		targets = append(targets, &target{job: job, instance: instance, address: address, series: map[uint64]*series{}})
	}
	engine := promql.NewEngine(promql.EngineOpts{MaxSamples: math.MaxInt32, Timeout: time.Minute, Parser: promQL})
	start := time.Now()
	for now := start; ; now = now.Add(scrapeInterval) {
		var scrapes sync.WaitGroup
		for _, target := range targets {
			scrapes.Go(func() { target.scrape(now) })
		}
		scrapes.Wait()
		for _, alert := range alerts {
			alert.evaluate(engine, members(targets), now)
		}
		fmt.Printf("minute %v\n", now.Sub(start).Minutes())
		time.Sleep(pause)
	}
}

// An alert fires once its expression has returned a series with the same labels for the rule's "for" duration.
type alert struct {
	rule  rulefmt.Rule
	since map[uint64]time.Time
	fired bool
}

func (a *alert) evaluate(engine *promql.Engine, from storage.Queryable, now time.Time) {
	query, err := engine.NewInstantQuery(context.Background(), from, nil, a.rule.Expr, now)
	if err != nil {
		log.Fatal(err)
	}
	defer query.Close()
	values, err := query.Exec(context.Background()).Vector()
	if err != nil {
		log.Fatalf("%s: %v", a.rule.Alert, err)
	}
	since := map[uint64]time.Time{}
	for _, each := range values {
		id := each.Metric.Hash()
		since[id] = now
		if earlier, ok := a.since[id]; ok {
			since[id] = earlier
		}
		if !a.fired && now.Sub(since[id]) >= time.Duration(a.rule.For) {
			a.fired = true
			fmt.Println("fires", a.rule.Alert, a.rule.Labels["severity"])
		}
	}
	a.since = since
}

// A target is a member together with all samples scraped from it.
type target struct {
	job, instance, address string
	series                 map[uint64]*series
}

type series struct {
	labels   labels.Labels
	samples  *chunkenc.XORChunk
	appender chunkenc.Appender
	scraped  time.Time
}

func (t *target) scrape(now time.Time) {
	up := 1.0
	if err := t.read(now); err != nil {
		up = 0
	}
	t.note(labels.FromStrings(labels.MetricName, "up"), now, up)
	// Mark series that are no longer exported as stale, so that queries do not see their last value.
	for _, each := range t.series {
		if each.scraped != now {
			each.appender.Append(0, now.UnixMilli(), math.Float64frombits(value.StaleNaN))
		}
	}
}

func (t *target) read(now time.Time) error {
	response, err := http.Get("http://" + t.address + "/metrics")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	metrics := textparse.NewPromParser(text, labels.NewSymbolTable(), false)
	for {
		entry, err := metrics.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			log.Fatalf("%s: %v", t.address, err)
		}
		if entry == textparse.EntrySeries {
			var name labels.Labels
			metrics.Labels(&name)
			_, _, number := metrics.Series()
			t.note(name, now, number)
		}
	}
}

func (t *target) note(name labels.Labels, now time.Time, number float64) {
	id := name.Hash()
	if t.series[id] == nil {
		all := labels.NewBuilder(name).Set("job", t.job).Set("instance", t.instance).Labels()
		samples := chunkenc.NewXORChunk()
		appender, err := samples.Appender()
		if err != nil {
			log.Fatal(err)
		}
		t.series[id] = &series{labels: all, samples: samples, appender: appender}
	}
	t.series[id].appender.Append(0, now.UnixMilli(), number)
	t.series[id].scraped = now
}

// members is the storage that queries read.
type members []*target

func (m members) Querier(int64, int64) (storage.Querier, error) {
	return &storage.MockQuerier{SelectMockFunction: m.find}, nil
}

func (m members) find(_ bool, _ *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	found := &seriesSet{at: -1}
	for _, target := range m {
	next:
		for _, each := range target.series {
			for _, matcher := range matchers {
				if !matcher.Matches(each.labels.Get(matcher.Name)) {
					continue next
				}
			}
			found.all = append(found.all, &storage.SeriesEntry{Lset: each.labels, SampleIteratorFn: each.samples.Iterator})
		}
	}
	return found
}

type seriesSet struct {
	all []storage.Series
	at  int
}

func (s *seriesSet) Next() bool                      { s.at++; return s.at < len(s.all) }
func (s *seriesSet) At() storage.Series              { return s.all[s.at] }
func (*seriesSet) Err() error                        { return nil }
func (*seriesSet) Warnings() annotations.Annotations { return nil }
