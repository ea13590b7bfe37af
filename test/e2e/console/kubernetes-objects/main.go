// Encodes Kubernetes objects with the libraries that the API server uses, as a reference for the console's decoder.
//
// With the argument "random", it fills every built-in type with random values. Otherwise it reads JSON manifests from
// standard input. It prints one line per object, with the stored bytes and the JSON form.
package main

import (
	"bytes"
	"encoding/json"
	"io"
	"log"
	"math/rand"
	"os"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/randfill"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func write(object runtime.Object) {
	var stored bytes.Buffer
	check(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme).Encode(object, &stored))
	text, err := json.Marshal(object)
	check(err)
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"stored": stored.Bytes(), "json": string(text)}))
}

func writeRandom() {
	someTime := func(c randfill.Continue) time.Time { return time.Unix(1+c.Int63n(4e9), 1000*c.Int63n(1e6)) }
	// Some types are recursive, so the depth needs a limit.
	filler := randfill.New().MaxDepth(24).NilChance(0.1).NumElements(1, 2).Funcs(
		// Only the outermost type and version are stored.
		func(*metav1.TypeMeta, randfill.Continue) {},
		func(v *metav1.Time, c randfill.Continue) { v.Time = someTime(c) },
		func(v *metav1.MicroTime, c randfill.Continue) { v.Time = someTime(c) },
		func(v *metav1.FieldsV1, c randfill.Continue) { check(v.UnmarshalJSON([]byte(`{"f:spec":{}}`))) },
		func(v *runtime.RawExtension, c randfill.Continue) { v.Raw = []byte(`{"a":[1]}`) },
		func(v *resource.Quantity, c randfill.Continue) {
			v.SetMilli(c.Int63n(1e6))
			v.Format = resource.DecimalSI
		},
		func(v *intstr.IntOrString, c randfill.Continue) {
			*v = []intstr.IntOrString{intstr.FromInt32(c.Int31()), intstr.FromString(c.String(0))}[c.Intn(2)]
		},
	)
	for kind := range scheme.Scheme.AllKnownTypes() {
		object, err := scheme.Scheme.New(kind)
		check(err)
		if _, isStorable := object.(metav1.Object); !isStorable {
			continue
		}
		// The order of the types varies, so each starts from the same seed.
		filler.RandSource(rand.NewSource(1)).Fill(object)
		object.GetObjectKind().SetGroupVersionKind(kind)
		write(object)
	}
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "random" {
		writeRandom()
		return
	}
	for input := json.NewDecoder(os.Stdin); ; {
		var manifest json.RawMessage
		if err := input.Decode(&manifest); err == io.EOF {
			return
		} else {
			check(err)
		}
		object, _, err := scheme.Codecs.UniversalDeserializer().Decode(manifest, nil, nil)
		check(err)
		write(object)
	}
}
