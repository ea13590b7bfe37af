package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// roundTripsScenario writes a value and reads it back for each line of its input, and prints "ok" or the error. It
// logs in as root whenever the cluster requires that.
func roundTripsScenario(_ context.Context, anonymous *clientv3.Client) {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: anonymous.Endpoints(),
		Username:  "root",
		Password:  os.Getenv("ROOT_PASSWORD"),
		Logger:    zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for input, n := bufio.NewScanner(os.Stdin), 0; input.Scan(); n++ {
		fmt.Println(roundTrip(client, strconv.Itoa(n)))
	}
}

func roundTrip(client *clientv3.Client, value string) string {
	ctx, cancel := context.WithTimeout(client.Ctx(), timeout)
	defer cancel()
	if _, err := client.Put(ctx, "round-trip", value); err != nil {
		return "put: " + err.Error()
	}
	response, err := client.Get(ctx, "round-trip")
	if err != nil {
		return "get: " + err.Error()
	}
	if len(response.Kvs) != 1 || string(response.Kvs[0].Value) != value {
		return "the value " + value + " was not read back"
	}
	return "ok"
}
