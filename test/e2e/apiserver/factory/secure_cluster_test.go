// This file is added to the tests of k8s.io/apiserver/pkg/storage/storagebackend/factory, the package that creates
// kube-apiserver's etcd clients from --etcd-servers, --etcd-cafile, --etcd-certfile and --etcd-keyfile.
package factory

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/apitesting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
)

func TestSecureCluster(t *testing.T) {
	config := storagebackend.NewDefaultConfig("/registry", apitesting.TestCodec(codecs, examplev1.SchemeGroupVersion))
	config.Transport.ServerList = strings.Split(os.Getenv("ETCD_SERVERS"), ",")
	config.Transport.TrustedCAFile = os.Getenv("ETCD_CAFILE")
	config.Transport.CertFile = os.Getenv("ETCD_CERTFILE")
	config.Transport.KeyFile = os.Getenv("ETCD_KEYFILE")
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	healthy, err := CreateHealthCheck(*config, ctx.Done())
	if err != nil {
		t.Fatal(err)
	}
	if err := wait.PollUntilContextCancel(ctx, 100*time.Millisecond, true, func(context.Context) (bool, error) {
		return healthy() == nil, nil
	}); err != nil {
		t.Fatalf("never healthy: %v", healthy())
	}

	newPod := func() runtime.Object { return &example.Pod{} }
	newList := func() runtime.Object { return &example.PodList{} }
	pods := config.ForResource(schema.GroupResource{Resource: "pods"})
	store, destroy, err := Create(*pods, newPod, newList, nil, "/pods")
	if err != nil {
		t.Fatal(err)
	}
	defer destroy()
	watch, err := store.Watch(ctx, "/pods", storage.ListOptions{Recursive: true, Predicate: storage.Everything})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Stop()
	created := &example.Pod{}
	pod := &example.Pod{ObjectMeta: metav1.ObjectMeta{Name: "abc"}}
	if err := store.Create(ctx, "/pods/abc", pod, created, 0); err != nil {
		t.Fatal(err)
	}
	found := &example.Pod{}
	if err := store.Get(ctx, "/pods/abc", storage.GetOptions{}, found); err != nil {
		t.Fatal(err)
	}
	if found.Name != "abc" || found.ResourceVersion != created.ResourceVersion {
		t.Fatalf("created %v, found %v", created, found)
	}
	select {
	case event := <-watch.ResultChan():
		if seen, ok := event.Object.(*example.Pod); !ok || seen.Name != "abc" {
			t.Fatalf("the watch reported %v", event)
		}
	case <-ctx.Done():
		t.Fatal("the watch reported nothing")
	}
}
