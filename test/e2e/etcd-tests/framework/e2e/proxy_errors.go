// This file is added to the framework of etcd's robustness tests. The proxy in front of a member's peer port reports
// each failed connection on a channel of 16 entries, and stops accepting connections while that channel is full. The
// framework does not read it, so a member that peers had dialed that often while it was down would stay unreachable.

package e2e

import "go.etcd.io/etcd/pkg/v3/proxy"

func discardErrors(server proxy.Server) {
	for {
		select {
		case <-server.Error():
		case <-server.Done():
			return
		}
	}
}
