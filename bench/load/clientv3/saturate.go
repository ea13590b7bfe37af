// The loads of bench/load/cores.ts. Each keeps a member busy with one kind of operation until standard input ends, and
// prints the number of completed operations for each line of input.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	loadName = flag.String("load", "", "the load with which to saturate the member")
	gateway  = flag.String("gateway", "", "URL of the JSON gateway")
)

const (
	itemCount      = 20_000
	itemPrefix     = "/items/"
	connectionsMax = 16
)

type load struct {
	callers int
	call    func(*clientv3.Client)
	// Number of further connections, which each watch all items.
	watchers     int
	watchOptions []clientv3.OpOption
}

func itemKey(number int) string { return fmt.Sprintf("%s%08d", itemPrefix, number) }

func randomItem() string { return itemKey(rand.IntN(itemCount - pageKeys)) }

func get(client *clientv3.Client, key string, wanted int, options ...clientv3.OpOption) {
	response, err := client.Get(context.Background(), key, options...)
	check(err)
	if len(response.Kvs) != wanted {
		log.Fatalf("got %d keys instead of %d", len(response.Kvs), wanted)
	}
}

func getJSON(count int) func(*clientv3.Client) {
	web := http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig(), MaxIdleConnsPerHost: 64}}
	return func(*clientv3.Client) {
		first := rand.IntN(itemCount - count)
		request := map[string][]byte{"key": []byte(itemKey(first))}
		if count > 1 {
			request["range_end"] = []byte(itemKey(first + count))
		}
		body, _ := json.Marshal(request)
		response, err := web.Post(*gateway+"/v3/kv/range", "application/json", bytes.NewReader(body))
		check(err)
		defer response.Body.Close()
		if size, _ := io.Copy(io.Discard, response.Body); int(size) < count**valueBytes {
			log.Fatalf("%s, with only %d bytes", response.Status, size)
		}
	}
}

func loads(value func() string) map[string]load {
	guardedUpdate := func(client *clientv3.Client) {
		key := randomItem()
		exists := clientv3.Compare(clientv3.ModRevision(key), ">", 0)
		_, err := client.Txn(context.Background()).If(exists).Then(clientv3.OpPut(key, value())).Commit()
		check(err)
	}
	return map[string]load{
		"fill":      {},
		"idle":      {watchers: 100},
		"event":     {callers: 1, call: guardedUpdate, watchers: 500},
		"update":    {callers: 256, call: guardedUpdate, watchers: 3, watchOptions: []clientv3.OpOption{clientv3.WithPrevKV()}},
		"json-get":  {callers: 64, call: getJSON(1)},
		"json-list": {callers: 16, call: getJSON(200)},
		"get":       {callers: 256, call: func(client *clientv3.Client) { get(client, randomItem(), 1) }},
		"prefix": {callers: 64, call: func(client *clientv3.Client) {
			key := randomItem()
			get(client, key[:len(key)-1], 10, clientv3.WithPrefix())
		}},
		"page": {callers: 16, call: func(client *clientv3.Client) {
			get(client, randomItem(), pageKeys, clientv3.WithFromKey(), clientv3.WithLimit(pageKeys))
		}},
		"connect": {callers: 16, call: func(*clientv3.Client) {
			client := connect()
			defer client.Close()
			get(client, "absent", 0)
		}},
		"put": {callers: 512, call: func(client *clientv3.Client) {
			_, err := client.Put(context.Background(), "/a"+randomItem(), value()[:256])
			check(err)
		}},
	}
}

func fillItems(value func() string) {
	client, puts := connect(), make([]clientv3.Op, 100)
	for first := 0; first < itemCount; first += len(puts) {
		for i := range puts {
			puts[i] = clientv3.OpPut(itemKey(first+i), value())
		}
		_, err := client.Txn(context.Background()).Then(puts...).Commit()
		check(err)
	}
}

// watch starts the watchers. The result receives a value whenever they have received one update's worth of events.
func (l load) watch() <-chan struct{} {
	delivered := make(chan struct{}, l.callers)
	options := append(l.watchOptions, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	var events atomic.Int64
	for range l.watchers {
		responses := connect().Watch(context.Background(), itemPrefix, options...)
		<-responses
		go func() {
			for response := range responses {
				check(response.Err())
				for range response.Events {
					if events.Add(1)%int64(l.watchers) == 0 {
						delivered <- struct{}{}
					}
				}
			}
		}()
	}
	return delivered
}

func saturate() {
	pool := randomPool()
	value := func() string { return pool[rand.IntN(poolBytes):][:*valueBytes] }
	if *loadName == "fill" {
		fillItems(value)
	}
	l := loads(value)[*loadName]
	delivered := l.watch()
	var completed atomic.Int64
	connections := min(l.callers, connectionsMax)
	for range connections {
		client := connect()
		for range l.callers / connections {
			go func() {
				for ; ; completed.Add(1) {
					l.call(client)
					if l.watchers > 0 {
						<-delivered
					}
				}
			}()
		}
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		fmt.Println(completed.Load())
	}
}
