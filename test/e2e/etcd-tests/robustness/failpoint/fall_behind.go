// This file is added to etcd's robustness tests. Their blackhole blocks only the connections that a member accepts, so
// the member may keep up over those that it dials, and then never needs the snapshot that the test waits for.

package failpoint

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
)

// fallBehind is waitTillSnapshot, but pauses the member if the blackhole alone has no effect.
func fallBehind(ctx context.Context, t *testing.T, cluster *e2e.EtcdProcessCluster, member e2e.EtcdProcess) error {
	attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if waitTillSnapshot(attempt, t, cluster, member) == nil {
		return nil
	}
	if err := member.Pause(); err != nil {
		return err
	}
	defer member.Resume()
	peers := slices.DeleteFunc(slices.Clone(cluster.Procs), func(each e2e.EtcdProcess) bool { return each == member })
	// A gap in its TLS streams keeps the member from reading the entries that queue up in its sockets.
	for _, peer := range peers {
		peer.PeerProxy().BlackholeRx()
		time.Sleep(300 * time.Millisecond)
		peer.PeerProxy().UnblackholeRx()
	}
	return waitForRevisions(ctx, peers[0], int64(entriesToGuaranteeSnapshot(*cluster.Cfg)))
}

func waitForRevisions(ctx context.Context, member e2e.EtcdProcess, count int64) error {
	client, err := clientv3.New(clientv3.Config{Endpoints: member.EndpointsGRPC(), Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer client.Close()
	first, err := latestRevisionForEndpoint(ctx, client)
	for last := first; err == nil && last <= first+count; time.Sleep(100 * time.Millisecond) {
		last, err = latestRevisionForEndpoint(ctx, client)
	}
	return err
}
