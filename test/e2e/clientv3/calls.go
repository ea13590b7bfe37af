package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const callTimeout = 8 * time.Second

// call is the Call of ../cluster/call.ts.
type call struct {
	ID      string
	Changes []struct{ Kind, Key, Value string }
	Guard   *struct {
		Key      string
		Revision int64
	}
	Reads *struct {
		Key      string
		IsPrefix bool
	}
	IsSerializable bool
}

type object = map[string]any

// callsScenario concurrently makes the calls that it reads from stdin, and watches the keys with the prefix
// $WATCHED_PREFIX. It prints responses and events as JSON lines for ../cluster/clientv3-calls.ts. It has no time limit,
// and stops at the end of its input.
func callsScenario(_ context.Context, client *clientv3.Client) {
	go printEvents(client)
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c call
		if err := input.Decode(&c); err != nil {
			log.Fatal(err)
		}
		go func() { printObject(object{"id": c.ID, "response": c.send(client)}) }()
	}
}

// printObject may be called concurrently, because a file serializes its writes.
func printObject(value object) {
	if err := json.NewEncoder(os.Stdout).Encode(value); err != nil {
		log.Fatal(err)
	}
}

func printEvents(client *clientv3.Client) {
	for response := range client.Watch(client.Ctx(), os.Getenv("WATCHED_PREFIX"), clientv3.WithPrefix(), clientv3.WithRev(1), clientv3.WithPrevKV()) {
		if err := response.Err(); err != nil && client.Ctx().Err() == nil {
			log.Fatal(err)
		}
		events := []object{}
		for _, e := range response.Events {
			event := object{"revision": e.Kv.ModRevision, "key": string(e.Kv.Key)}
			if e.Type == clientv3.EventTypePut {
				event["state"] = keyState(e.Kv)
			}
			if e.PrevKv != nil {
				event["previous"] = keyState(e.PrevKv)
			}
			events = append(events, event)
		}
		printObject(object{"events": events})
	}
}

func keyState(kv *mvccpb.KeyValue) object {
	return object{"key": string(kv.Key), "value": string(kv.Value), "create": kv.CreateRevision, "mod": kv.ModRevision, "version": kv.Version}
}

func (c call) read() clientv3.Op {
	var options []clientv3.OpOption
	if c.Reads.IsPrefix {
		options = append(options, clientv3.WithPrefix())
	}
	if c.IsSerializable {
		options = append(options, clientv3.WithSerializable())
	}
	return clientv3.OpGet(c.Reads.Key, options...)
}

func (c call) op() clientv3.Op {
	var changes []clientv3.Op
	for _, change := range c.Changes {
		if change.Kind == "put" {
			changes = append(changes, clientv3.OpPut(change.Key, change.Value))
		} else {
			changes = append(changes, clientv3.OpDelete(change.Key))
		}
	}
	switch {
	case c.Guard != nil:
		guard := clientv3.Compare(clientv3.ModRevision(c.Guard.Key), "=", c.Guard.Revision)
		return clientv3.OpTxn([]clientv3.Cmp{guard}, changes, []clientv3.Op{c.read()})
	case len(changes) == 0:
		return c.read()
	case len(changes) == 1:
		return changes[0]
	default:
		return clientv3.OpTxn(nil, changes, nil)
	}
}

// send returns a CallResponse, or nil if the call has failed.
func (c call) send(client *clientv3.Client) object {
	ctx, cancel := context.WithTimeout(client.Ctx(), callTimeout)
	defer cancel()
	switch r, err := client.Do(ctx, c.op()); {
	case err != nil:
		return nil
	case r.Put() != nil:
		return writeResponse(r.Put().Header.Revision, true)
	case r.Del() != nil:
		return writeResponse(r.Del().Header.Revision, r.Del().Deleted > 0)
	case r.Get() != nil:
		return readResponse(r.Get().Header.Revision, r.Get().Kvs)
	case r.Txn().Succeeded:
		return writeResponse(r.Txn().Header.Revision, true)
	default:
		return readResponse(r.Txn().Header.Revision, r.Txn().Responses[0].GetResponseRange().Kvs)
	}
}

func writeResponse(revision int64, hasChanged bool) object {
	return object{"revision": revision, "hasChanged": hasChanged, "found": nil}
}

func readResponse(revision int64, kvs []*mvccpb.KeyValue) object {
	found := []object{}
	for _, kv := range kvs {
		found = append(found, keyState(kv))
	}
	return object{"revision": revision, "hasChanged": false, "found": found}
}
