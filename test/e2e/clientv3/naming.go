// The naming scenario exchanges service registrations with another client library.
package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

// namingScenario prints the registered instances of the service "svc", and then adds one.
func namingScenario(ctx context.Context, client *clientv3.Client) {
	manager, err := endpoints.NewManager(client, "svc")
	if err != nil {
		panic(err)
	}
	instances, err := manager.List(ctx)
	fmt.Println(instances, err)
	fmt.Println(manager.AddEndpoint(ctx, "svc/go:1", endpoints.Endpoint{Addr: "go:1"}))
}
