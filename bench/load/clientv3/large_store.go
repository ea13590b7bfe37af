// The steps of the large-store workload (bench/load/large-store). Each runs in its own process, so that reading a list
// or a snapshot does not delay the measured updates inside the generator.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	step          = flag.String("step", "", "step of the large-store workload: fill, update, list or snapshot")
	objectCount   = flag.Int("objects", 0, "number of objects in the store")
	rate          = flag.Float64("rate", 0, "updates per second; 0 keeps --in-flight updates in flight, without a watch")
	updateTimeout = flag.Duration("timeout", 0, "time after its due time at which an update fails")
	samplesPath   = flag.String("samples", "", "file that receives a record for each update")
)

var largeStoreSteps = map[string]func(){"fill": fill, "update": update, "list": list, "snapshot": snapshot}

const (
	fillWriters = 8
	// A transaction stays below the default --max-txn-ops and --max-request-bytes.
	batchPutsMax  = 128
	batchBytesMax = 1_200_000
	pageKeys      = 500
	watchWaitMax  = time.Minute
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// fill writes objects until their values total --bytes-max, and prints their number.
func fill() {
	debug.SetGCPercent(400)
	client, values := connect(), objectValues()
	batches := make(chan []clientv3.Op)
	var writers sync.WaitGroup
	for range fillWriters {
		writers.Go(func() {
			for batch := range batches {
				_, err := client.Txn(context.Background()).Then(batch...).Commit()
				// A slow disk can make the server time out. Repeating the puts only adds history.
				for retries := 0; err != nil && retries < 5; retries++ {
					_, err = client.Txn(context.Background()).Then(batch...).Commit()
				}
				check(err)
			}
		})
	}
	var batch []clientv3.Op
	count, batchBytes := 0, 0
	for total := int64(0); total < *bytesMax; count++ {
		value := values[count%len(values)]
		if len(batch) == batchPutsMax || batchBytes+len(value) > batchBytesMax {
			batches <- batch
			batch, batchBytes = nil, 0
		}
		batch = append(batch, clientv3.OpPut(objectKey(count), value))
		batchBytes += len(value)
		total += int64(len(value))
	}
	batches <- batch
	close(batches)
	writers.Wait()
	fmt.Println(count)
}

// list reads one namespace in pages, and checks that it is complete. Each page is read at the current revision, so that
// a compaction cannot cut a slow server's list short.
func list() {
	debug.SetGCPercent(1000)
	client, from := connect(), namespacePrefix(0)
	end, count := clientv3.GetPrefixRangeEnd(from), 0
	for {
		page, err := client.Get(context.Background(), from, clientv3.WithRange(end), clientv3.WithLimit(pageKeys))
		check(err)
		count += len(page.Kvs)
		if !page.More {
			break
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
	if expected := (*objectCount + namespaceCount - 1) / namespaceCount; count != expected {
		log.Fatalf("listed %d objects instead of %d", count, expected)
	}
}

func snapshot() {
	debug.SetGCPercent(1000)
	stream, err := connect().Snapshot(context.Background())
	check(err)
	_, err = io.Copy(io.Discard, stream)
	check(err)
}

// updater sends guarded updates and records their outcomes.
type updater struct {
	client    *clientv3.Client
	values    []string
	isStopped atomic.Bool
	calls     sync.WaitGroup

	mutex sync.Mutex
	// Three little-endian float64 values per update: its due time in Unix ms, its latency in ms, and 1 if it failed.
	samples      []byte
	lastRevision int64
	firstError   string
}

func (u *updater) send(due time.Time, slots chan struct{}) {
	ctx, cancel := context.WithDeadline(context.Background(), due.Add(*updateTimeout))
	defer cancel()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		u.record(due, 0, ctx.Err())
		return
	}
	key := objectKey(rand.IntN(*objectCount))
	response, err := u.client.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), ">", 0)).
		Then(clientv3.OpPut(key, u.values[rand.IntN(len(u.values))])).
		Else(clientv3.OpGet(key)).
		Commit()
	if err != nil {
		u.record(due, 0, err)
	} else if response.Succeeded {
		u.record(due, response.Header.Revision, nil)
	} else {
		log.Fatalf("%s is missing from the store", key)
	}
}

func (u *updater) record(due time.Time, revision int64, err error) {
	latency, failed := time.Since(due), 0.0
	u.mutex.Lock()
	defer u.mutex.Unlock()
	if err != nil {
		// A quick rejection must not improve the percentiles.
		latency, failed = max(latency, *updateTimeout), 1
		if u.firstError == "" {
			u.firstError = err.Error()
		}
	}
	u.lastRevision = max(u.lastRevision, revision)
	for _, field := range [...]float64{float64(due.UnixMicro()) / 1000, latency.Seconds() * 1000, failed} {
		u.samples = binary.LittleEndian.AppendUint64(u.samples, math.Float64bits(field))
	}
}

// run sends updates until isStopped is set: as a Poisson process, or in a closed loop if there is no rate.
func (u *updater) run() {
	defer u.calls.Wait()
	slots := make(chan struct{}, *inFlight)
	if *rate == 0 {
		for range *inFlight {
			u.calls.Go(func() {
				for !u.isStopped.Load() {
					u.send(time.Now(), slots)
				}
			})
		}
		return
	}
	for due := time.Now(); !u.isStopped.Load(); due = due.Add(time.Duration(rand.ExpFloat64() / *rate * 1e9)) {
		// time.Sleep can be a millisecond late, which would count as latency.
		for wait := time.Until(due); wait > 0; wait = time.Until(due) {
			interval := syscall.NsecToTimespec(int64(wait))
			syscall.Nanosleep(&interval, nil)
		}
		u.calls.Go(func() { u.send(due, slots) })
	}
}

// watcher checks that a watch delivers every revision once and in order. The updater is the only writer.
type watcher struct {
	revision        atomic.Int64
	events          atomic.Int64
	withoutPrevious atomic.Int64
	// The server cancels a watch that falls behind a compaction.
	isCanceled atomic.Bool
}

func (w *watcher) start() {
	responses := connect().Watch(context.Background(), objectPrefix,
		clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
	created := <-responses
	check(created.Err())
	go func() {
		for response := range responses {
			for _, event := range response.Events {
				if last := w.revision.Load(); last != 0 && event.Kv.ModRevision != last+1 {
					log.Fatalf("the watch delivered revision %d after %d", event.Kv.ModRevision, last)
				}
				if event.PrevKv == nil {
					w.withoutPrevious.Add(1)
				}
				w.events.Add(1)
				w.revision.Store(event.Kv.ModRevision)
			}
		}
		w.isCanceled.Store(true)
	}()
}

func (w *watcher) waitFor(revision int64) {
	for start := time.Now(); w.revision.Load() < revision && !w.isCanceled.Load(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > watchWaitMax {
			log.Fatalf("the watch stopped at revision %d of %d", w.revision.Load(), revision)
		}
	}
}

// update prints a line when the updates begin, sends them until stdin is closed, and then prints a JSON line.
func update() {
	debug.SetGCPercent(400)
	u := updater{client: connect(), values: objectValues(), samples: make([]byte, 0, 4<<20)}
	var w watcher
	if *rate > 0 {
		w.start()
	}
	go func() {
		io.Copy(io.Discard, os.Stdin)
		u.isStopped.Store(true)
	}()
	fmt.Println("started")
	u.run()
	if *rate > 0 {
		w.waitFor(u.lastRevision)
	}
	check(os.WriteFile(*samplesPath, u.samples, 0o644))
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"events":          w.events.Load(),
		"withoutPrevious": w.withoutPrevious.Load(),
		"isWatchCanceled": w.isCanceled.Load(),
		"firstError":      u.firstError,
	})
}
