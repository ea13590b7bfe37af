// A plain user of clientv3: it runs a fixed course of calls against one endpoint and prints what the
// library handed it, one line a step, without what differs from run to run. The test runs it against
// etcd and against ours and compares.
//
//	probe COURSE ENDPOINT
package main

import (
	"context"
	"fmt"
	"os"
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
}

// The test ends a program that takes longer than five minutes, and then does not hear what it has printed.
const timeout = 280 * time.Second

func main() {
	run := scenarios[os.Args[1]]
	if run == nil {
		fmt.Fprintln(os.Stderr, "no such scenario:", os.Args[1])
		os.Exit(2)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{os.Args[2]},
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
