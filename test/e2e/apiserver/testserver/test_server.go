// This file replaces test_server.go in k8s.io/apiserver/pkg/storage/etcd3/testserver. The apiserver's own storage tests
// then run against the program in $ETCD_COMMAND, one process per test, instead of an embedded etcd. The embed settings
// that the tests use are translated to flags.
package testserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// newConfig returns the default configuration.
func newConfig() *embed.Config {
	cfg := embed.NewConfig()
	cfg.UnsafeNoFsync = true
	return cfg
}

// server is a started process. Its output is logged when a test that uses it fails.
type server struct {
	process  *exec.Cmd
	dir      string
	endpoint string
	output   *bytes.Buffer
	err      error
}

func (s server) stop() {
	s.process.Process.Kill()
	s.process.Wait()
	os.RemoveAll(s.dir)
}

type request struct {
	config *embed.Config
	result chan server
}

var (
	once     sync.Once
	requests = make(chan request)
	spares   = make(chan server)
)

// launch starts all servers, and keeps a spare one ready for tests that use the default configuration. It locks its OS
// thread, because a child receives its Pdeathsig when the thread that started it exits.
func launch() {
	runtime.LockOSThread()
	spare := start(newConfig())
	for {
		select {
		case spares <- spare:
			spare = start(newConfig())
		case request := <-requests:
			request.result <- start(request.config)
		}
	}
}

// acquireServer returns a server that has the default configuration with the given changes.
func acquireServer(changes []func(*embed.Config)) server {
	once.Do(func() { go launch() })
	if len(changes) == 0 {
		return <-spares
	}
	cfg := newConfig()
	for _, change := range changes {
		change(cfg)
	}
	result := make(chan server)
	requests <- request{cfg, result}
	return <-result
}

// reservedPorts are the ports in $ETCD_PORTS, which no other test uses. A port chosen by the kernel would come from the
// ephemeral range, so an outgoing connection could take it before the server listens.
var reservedPorts = strings.Split(os.Getenv("ETCD_PORTS"), ",")
var portsTaken int

func freePorts() (client, peer string, err error) {
	var ports [2]string
	for i := range ports {
		for range reservedPorts {
			port := reservedPorts[portsTaken%len(reservedPorts)]
			portsTaken++
			var listener net.Listener
			if listener, err = net.Listen("tcp", "127.0.0.1:"+port); err == nil {
				listener.Close()
				ports[i] = port
				break
			}
		}
		if err != nil {
			return "", "", fmt.Errorf("no free port among ETCD_PORTS: %w", err)
		}
	}
	return ports[0], ports[1], nil
}

func flagsOf(cfg *embed.Config, dir, client, peer string) []string {
	clientURL, peerURL := "http://127.0.0.1:"+client, "http://127.0.0.1:"+peer
	return []string{
		"--data-dir=" + filepath.Join(dir, "data"),
		"--listen-client-urls=" + clientURL,
		"--advertise-client-urls=" + clientURL,
		"--listen-peer-urls=" + peerURL,
		"--initial-advertise-peer-urls=" + peerURL,
		"--initial-cluster=default=" + peerURL,
		fmt.Sprintf("--unsafe-no-fsync=%t", cfg.UnsafeNoFsync),
		"--watch-progress-notify-interval=" + cfg.WatchProgressNotifyInterval.String(),
		"--log-level=error",
	}
}

func start(cfg *embed.Config) server {
	command := strings.Fields(os.Getenv("ETCD_COMMAND"))
	if len(command) == 0 {
		return server{err: errors.New("ETCD_COMMAND is not set")}
	}
	client, peer, err := freePorts()
	if err != nil {
		return server{err: err}
	}
	dir, err := os.MkdirTemp("", "server-")
	if err != nil {
		return server{err: err}
	}
	output := &bytes.Buffer{}
	process := exec.Command(command[0], append(command[1:], flagsOf(cfg, dir, client, peer)...)...)
	process.Stdout, process.Stderr = output, output
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return server{process, dir, "127.0.0.1:" + client, output, process.Start()}
}

// RunEtcd starts a server with the given changes to the default configuration, and returns a client for it.
func RunEtcd(t testing.TB, changes ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	server := acquireServer(changes)
	if server.err != nil {
		t.Fatal(server.err)
	}
	t.Cleanup(func() {
		server.stop()
		if t.Failed() {
			t.Logf("the server's output:\n%s", server.output.String())
		}
	})
	client, err := kubernetes.New(clientv3.Config{
		Endpoints:   []string{server.endpoint},
		DialTimeout: 120 * time.Second,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 120*time.Second)
	defer cancel()
	for {
		// The member responds only once the cluster version is set.
		if _, err = client.Client.Get(ctx, "health"); err == nil {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("%s is not serving: %v", server.endpoint, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	kubernetesRecorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, kubernetesRecorder)
	client.Kubernetes = kubernetesRecorder
	return client
}
