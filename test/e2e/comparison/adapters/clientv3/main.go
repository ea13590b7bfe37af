// This program is the adapter for clientv3. ../../probe.ts describes its protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func number(variable string) int {
	return must(strconv.Atoi(os.Getenv(variable)))
}

func watch(client *clientv3.Client, key string) {
	responses := client.Watch(client.Ctx(), key)
	go func() {
		var err error
		for response := range responses {
			err = response.Err()
			for _, event := range response.Events {
				fmt.Println("event", key, event.Kv.ModRevision)
			}
		}
		fmt.Println("ended", key, err)
	}()
}

// lock acquires the lock with one session, and waits for it with a second.
func lock(client *clientv3.Client) {
	newMutex := func() *concurrency.Mutex {
		session := must(concurrency.NewSession(client, concurrency.WithTTL(number("TTL_SECONDS"))))
		go func() {
			<-session.Done()
			fmt.Println("lost the session has ended")
		}()
		return concurrency.NewMutex(session, os.Getenv("LOCK"))
	}
	holder, waiter := newMutex(), newMutex()
	if err := holder.Lock(client.Ctx()); err != nil {
		log.Fatal(err)
	}
	go func() {
		if err := waiter.Lock(client.Ctx()); err != nil && !errors.Is(err, concurrency.ErrSessionExpired) {
			fmt.Println("ended lock", err)
		}
	}()
}

func call(client *clientv3.Client, method string) (revision int64, err error) {
	ctx, cancel := context.WithTimeout(client.Ctx(), time.Duration(number("TIMEOUT_SECONDS"))*time.Second)
	defer cancel()
	if method == "put" {
		_, err = client.Put(ctx, os.Getenv("OWN_KEY"), "value")
		return 0, err
	}
	response, err := client.Get(ctx, os.Getenv("BUSY_KEY"))
	if err != nil || len(response.Kvs) == 0 {
		return 0, err
	}
	return response.Kvs[0].ModRevision, nil
}

func main() {
	endpoints := strings.Split(os.Getenv("ENDPOINTS"), ",")
	config := clientv3.Config{Endpoints: endpoints[:1], DialTimeout: time.Minute, Logger: zap.NewNop()}
	if config.Password = os.Getenv("PASSWORD"); config.Password != "" {
		config.Username = "root"
	}
	client := must(clientv3.New(config))
	if os.Getenv("LOCK") != "" {
		lock(client)
	}
	watch(client, os.Getenv("QUIET_KEY"))
	watch(client, os.Getenv("BUSY_KEY"))
	// The other endpoints are added last, so that the streams start on the first member in every run.
	client.SetEndpoints(endpoints...)
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		method, id, _ := strings.Cut(input.Text(), " ")
		go func() {
			if revision, err := call(client, method); err != nil {
				fmt.Println("failed", id, err)
			} else {
				fmt.Println("ok", id, revision)
			}
		}()
	}
}
