// This program puts incompressible values with etcd's Go client, which balances them over the endpoints. It stops after
// a duration or a number of bytes, whichever comes first, and prints its results as one JSON line. With --step, it runs
// a step of the large-store workload instead; see large_store.go. For --load, see saturate.go.
package main

import (
	"context"
	cryptorand "crypto/rand"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	address    = flag.String("address", "", "the members' host:port, separated by commas")
	cacert     = flag.String("cacert", "", "with TLS, the CA of the members' certificates")
	cert       = flag.String("cert", "", "with TLS, the client certificate")
	key        = flag.String("key", "", "with TLS, the client key")
	valueBytes = flag.Int("value-bytes", 0, "size of each value")
	inFlight   = flag.Int("in-flight", 0, "number of concurrent puts")
	duration   = flag.Duration("duration", 0, "time after which no put is started")
	bytesMax   = flag.Int64("bytes-max", 0, "maximum total size of the values")
)

const (
	keyCount = 1000
	// Values are slices of this many random bytes, so that producing one costs nothing.
	poolBytes = 16 << 20
	timeout   = 20 * time.Second
)

// tlsConfig returns nil without a client certificate.
func tlsConfig() *tls.Config {
	if *cert == "" {
		return nil
	}
	config, err := transport.TLSInfo{CertFile: *cert, KeyFile: *key, TrustedCAFile: *cacert}.ClientConfig()
	check(err)
	return config
}

func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: strings.Split(*address, ","), DialTimeout: timeout, Logger: zap.NewNop(), TLS: tlsConfig()}
	client, err := clientv3.New(config)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func randomPool() string {
	pool := make([]byte, poolBytes+*valueBytes)
	cryptorand.Read(pool)
	return string(pool)
}

func put(client *clientv3.Client, pool string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	offset := rand.IntN(poolBytes)
	_, err := client.Put(ctx, fmt.Sprintf("key/%012d", rand.IntN(keyCount)), pool[offset:offset+*valueBytes])
	return err
}

func main() {
	flag.Parse()
	if *step != "" {
		largeStoreSteps[*step]()
		return
	}
	if *loadName != "" {
		saturate()
		return
	}
	client, pool := connect(), randomPool()
	var (
		writers   sync.WaitGroup
		sentBytes atomic.Int64
		mutex     sync.Mutex
		latencies []time.Duration
		errors    []error
	)
	start := time.Now()
	for range *inFlight {
		writers.Go(func() {
			for time.Since(start) < *duration && sentBytes.Add(int64(*valueBytes)) <= *bytesMax {
				sent := time.Now()
				err := put(client, pool)
				mutex.Lock()
				if err == nil {
					latencies = append(latencies, time.Since(sent))
				} else {
					errors = append(errors, err)
				}
				mutex.Unlock()
			}
		})
	}
	writers.Wait()
	elapsed := time.Since(start)
	if len(latencies) == 0 {
		log.Fatal("no put succeeded: ", errors[:min(1, len(errors))])
	}
	slices.Sort(latencies)
	json.NewEncoder(os.Stdout).Encode(map[string]any{
		"completed": len(latencies),
		"failed":    len(errors),
		"seconds":   elapsed.Seconds(),
		"p99Ms":     latencies[len(latencies)*99/100].Seconds() * 1000,
	})
}
