package main

// Exercises sessions, mutexes, elections and software transactional memory, which clientv3/concurrency builds from
// leases, transactions and watches.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// fatal exits the probe if err is not nil, because the remaining steps would be meaningless.
func fatal(name string, err error) {
	if err == nil {
		return
	}
	fmt.Println(name, errText(err))
	os.Exit(1)
}

func session(client *clientv3.Client, seconds int) *concurrency.Session {
	s, err := concurrency.NewSession(client, concurrency.WithTTL(seconds))
	fatal("session", err)
	return s
}

type cancelKey struct{}

// cancelingWatcher cancels a context from canceledOnceWaiting as soon as its call has opened a watch.
type cancelingWatcher struct{ clientv3.Watcher }

func (w cancelingWatcher) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	responses := w.Watcher.Watch(ctx, key, options...)
	if cancel, ok := ctx.Value(cancelKey{}).(context.CancelFunc); ok {
		cancel()
	}
	return responses
}

// canceledOnceWaiting returns a context that ends when a Lock or Campaign waits for its predecessor. The caller's key
// exists sooner, but clientv3 does not delete it if the call is canceled before it has the response to that write.
func canceledOnceWaiting(ctx context.Context) context.Context {
	waits, cancel := context.WithCancel(ctx)
	return context.WithValue(waits, cancelKey{}, cancel)
}

// mutexes checks that waiters acquire the lock in order, that only one holds it at a time, and that a canceled waiter
// leaves no key behind.
func mutexes(ctx context.Context, client *clientv3.Client) {
	const count = 5
	first := concurrency.NewMutex(session(client, 30), "lock")
	fatal("lock", first.Lock(ctx))
	order := make(chan int, count)
	holders := 0
	var waiting sync.WaitGroup
	for i := range count {
		s := session(client, 30)
		waiting.Add(1)
		go func() {
			defer waiting.Done()
			mutex := concurrency.NewMutex(s, "lock")
			if err := mutex.Lock(ctx); err != nil {
				fmt.Println("waiter", errText(err))
				return
			}
			if holders++; holders != 1 {
				fmt.Println("two sessions hold the lock")
			}
			order <- i
			holders--
			if err := mutex.Unlock(ctx); err != nil {
				fmt.Println("unlock", errText(err))
			}
		}()
		waitForKeys(ctx, client, "lock/", i+2)
	}
	other := concurrency.NewMutex(session(client, 30), "lock")
	fmt.Println("try lock", errors.Is(other.TryLock(ctx), concurrency.ErrLocked))
	fmt.Println("canceled lock", errText(other.Lock(canceledOnceWaiting(ctx))))
	waitForKeys(ctx, client, "lock/", count+1)
	fatal("unlock", first.Unlock(ctx))
	waiting.Wait()
	close(order)
	for i := range order {
		fmt.Println("lock acquired by", i)
	}
	fmt.Println("try lock when free", errText(other.TryLock(ctx)))
	txn, err := client.Txn(ctx).If(other.IsOwner()).Then(clientv3.OpPut("under-lock", "x")).Commit()
	fatal("txn of the owner", err)
	fmt.Println("txn of the owner", txn.Succeeded)
	fatal("unlock", other.Unlock(ctx))
	fmt.Println("unlock twice", errText(other.Unlock(ctx)))
}

// endedSessions checks that a lock is released when its session is closed or expires.
func endedSessions(ctx context.Context, client *clientv3.Client) {
	closed := session(client, 30)
	fatal("lock", concurrency.NewMutex(closed, "ended").Lock(ctx))
	next := concurrency.NewMutex(session(client, 30), "ended")
	fatal("close", closed.Close())
	fatal("lock after a closed session", next.Lock(ctx))
	fatal("unlock", next.Unlock(ctx))
	orphan := session(client, 1)
	fatal("lock", concurrency.NewMutex(orphan, "ended").Lock(ctx))
	orphan.Orphan()
	fatal("lock after an expired session", next.Lock(ctx))
	fmt.Println("ended sessions release their locks")
}

func waitForKeys(ctx context.Context, client *clientv3.Client, prefix string, count int) {
	for {
		resp, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		fatal("count", err)
		if int(resp.Count) == count {
			return
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func elections(ctx context.Context, client *clientv3.Client) {
	one, two := session(client, 30), session(client, 30)
	first, second := concurrency.NewElection(one, "vote"), concurrency.NewElection(two, "vote")
	_, err := first.Leader(ctx)
	fmt.Println("leader before any campaign", errText(err))
	observing, stop := context.WithCancel(ctx)
	defer stop()
	seen := concurrency.NewElection(session(client, 30), "vote").Observe(observing)
	observe := func() { resp := <-seen; fmt.Println("observed", string(resp.Kvs[0].Value)) }
	fatal("campaign", first.Campaign(ctx, "one"))
	observe()
	fmt.Println("proclaim by a non-leader", errText(second.Proclaim(ctx, "x")))
	won := make(chan error)
	go func() { won <- second.Campaign(ctx, "two") }()
	waitForKeys(ctx, client, "vote/", 2)
	fatal("proclaim", first.Proclaim(ctx, "one again"))
	observe()
	leader, err := second.Leader(ctx)
	fatal("leader", err)
	fmt.Println("leader", string(leader.Kvs[0].Value), string(leader.Kvs[0].Key) == first.Key(), leader.Kvs[0].CreateRevision == first.Rev())
	fatal("resign", first.Resign(ctx))
	fatal("campaign", <-won)
	observe()
	resumed := concurrency.ResumeElection(two, "vote/", second.Key(), second.Rev())
	fatal("proclaim of a resumed election", resumed.Proclaim(ctx, "two again"))
	observe()
	fmt.Println("canceled campaign", errText(concurrency.NewElection(one, "vote").Campaign(canceledOnceWaiting(ctx), "late")))
	waitForKeys(ctx, client, "vote/", 1)
	fatal("resign", second.Resign(ctx))
	_, err = first.Leader(ctx)
	fmt.Println("leader after all resigned", errText(err))
}

// transactions checks that concurrently incremented counters are correct at every isolation level.
func transactions(ctx context.Context, client *clientv3.Client) {
	for name, isolation := range map[string]concurrency.Isolation{
		"serializable snapshot": concurrency.SerializableSnapshot,
		"serializable":          concurrency.Serializable,
		"repeatable reads":      concurrency.RepeatableReads,
	} {
		key := "counter " + name
		var all sync.WaitGroup
		for range 8 {
			all.Add(1)
			go func() {
				defer all.Done()
				for range 5 {
					_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
						n, _ := strconv.Atoi(stm.Get(key))
						stm.Put(key, strconv.Itoa(n+1))
						stm.Del(key + " scratch")
						return nil
					}, concurrency.WithIsolation(isolation), concurrency.WithAbortContext(ctx))
					if err != nil {
						fmt.Println("stm", errText(err))
					}
				}
			}()
		}
		all.Wait()
	}
	resp, err := client.Get(ctx, "counter ", clientv3.WithPrefix())
	fatal("counters", err)
	for _, kv := range resp.Kvs {
		fmt.Println(string(kv.Key), string(kv.Value), kv.Version)
	}
	_, err = concurrency.NewSTM(client, func(concurrency.STM) error { return errors.New("no") })
	fmt.Println("stm that fails", errText(err))
}

func concurrencyScenario(ctx context.Context, client *clientv3.Client) {
	client.Watcher = cancelingWatcher{client.Watcher}
	mutexes(ctx, client)
	endedSessions(ctx, client)
	elections(ctx, client)
	transactions(ctx, client)
}
