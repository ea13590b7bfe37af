// This probe is an ordinary user of clientv3. It runs a fixed scenario of calls against one endpoint and prints what
// the library returned, one line per step, omitting values that vary between runs. The test runs it against etcd and
// etcd-ts and compares the output. The scenarios "calls" and "round-trips" are instead driven by tests of a cluster.
//
// Usage: probe SCENARIO ENDPOINT[,ENDPOINT...]
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var scenarios = map[string]func(context.Context, *clientv3.Client){
	"kv":          kvScenario,
	"kubernetes":  kubernetesScenario,
	"concurrency": concurrencyScenario,
	"wrappers":    wrappersScenario,
	"restarts":    restartsScenario,
	"naming":      namingScenario,
	"calls":       callsScenario,
	"round-trips": roundTripsScenario,
}

// The test kills a program that runs longer than five minutes and then loses its output, so time out before that.
const timeout = 280 * time.Second

func main() {
	run := scenarios[os.Args[1]]
	if run == nil {
		fmt.Fprintln(os.Stderr, "no such scenario:", os.Args[1])
		os.Exit(2)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(os.Args[2], ","),
		DialTimeout: 100 * time.Second,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	run(ctx, client)
}
