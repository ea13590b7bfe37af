// This file is added to etcd's robustness tests. Their checker tries every time at which a failed write could have taken
// effect, and can time out on a correct history. The Raft log shows which of those writes took effect, and in which
// order. Requiring both can only make the checker reject more histories.

package validate

import (
	"fmt"
	"slices"

	"github.com/anishathalye/porcupine"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/robustness/model"
)

// withLogRevisions adds the revisions of the puts that no watch has reported, for example because of a compaction.
func withLogRevisions(revisions map[model.PutOptions]int64, log []model.EtcdRequest) map[model.PutOptions]int64 {
	for _, event := range model.NewReplay(log).Events {
		put := model.PutOptions{Key: event.Key, Value: event.Value}
		if event.Type == model.PutOperation && revisions[put] == 0 {
			revisions[put] = event.Revision
		}
	}
	return revisions
}

// withoutIneffective removes each failed write whose copies in the log all belong to requests with a known outcome.
func withoutIneffective(operations []porcupine.Operation, log []model.EtcdRequest) []porcupine.Operation {
	unclaimed := map[string]int{}
	for _, request := range log {
		unclaimed[writesOf(request)]++
	}
	for _, operation := range operations {
		if errorOf(operation) == "" || isRejectedRevoke(operation) {
			unclaimed[writesOf(operation.Input.(model.EtcdRequest))]--
		}
	}
	return slices.DeleteFunc(slices.Clone(operations), func(operation porcupine.Operation) bool {
		writes := writesOf(operation.Input.(model.EtcdRequest))
		return writes != "" && errorOf(operation) != "" && (unclaimed[writes] == 0 || isRejectedRevoke(operation))
	})
}

func errorOf(operation porcupine.Operation) string {
	return operation.Output.(model.MaybeEtcdResponse).Error
}

func isRejectedRevoke(operation porcupine.Operation) bool {
	isRevoke := operation.Input.(model.EtcdRequest).Type == model.LeaseRevoke
	return isRevoke && errorOf(operation) == rpctypes.ErrLeaseNotFound.Error()
}

// writesOf identifies a request by the keys and leases that it can change. It returns "" if there are none.
func writesOf(request model.EtcdRequest) (writes string) {
	switch request.Type {
	case model.LeaseGrant:
		return fmt.Sprintln("grant", request.LeaseGrant.LeaseID)
	case model.LeaseRevoke:
		return fmt.Sprintln("revoke", request.LeaseRevoke.LeaseID)
	case model.Txn:
		for _, operation := range request.Txn.AllOperations() {
			if operation.Type != model.RangeOperation {
				writes += fmt.Sprintln(operation.Type, operation.Put, operation.Delete)
			}
		}
	}
	return writes
}
