// The keys and values of the large-store workload. Values are generated in advance from a fixed seed, so that all
// servers receive the same data and an update costs the generator little.
package main

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
)

var usesPods = flag.Bool("pods", false, "use compressible pods as values")

const (
	objectPrefix   = "/registry/pods/"
	namespaceCount = 10
	medianBytes    = 3000
	sizeSigma      = 0.8
	objectBytesMax = 1_000_000
)

func namespacePrefix(number int) string {
	return fmt.Sprintf("%snamespace-%d/", objectPrefix, number%namespaceCount)
}

func objectKey(number int) string {
	return fmt.Sprintf("%spod-%010d", namespacePrefix(number), number)
}

// objectValues returns pods, or random bytes of size --value-bytes, or random bytes of log-normal sizes.
func objectValues() []string {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	if *usesPods {
		values := make([]string, 2003)
		for i := range values {
			values[i] = pod(random)
		}
		return values
	}
	bytes := make([]byte, poolBytes)
	source.Read(bytes)
	pool := string(bytes)
	values := make([]string, 20011)
	for i := range values {
		size := *valueBytes
		if size == 0 {
			size = min(objectBytesMax, int(medianBytes*math.Exp(sizeSigma*random.NormFloat64())))
		}
		values[i] = pool[random.IntN(poolBytes-size):][:size]
	}
	return values
}

// Parts of a pod, with roughly the strings of its protobuf encoding. Each # stands for a random hexadecimal digit.
const (
	podText = `k8s v1 Pod app-####-##########-##### app-####-##########- ########-####-####-####-############ ########
app.kubernetes.io/name app-#### app.kubernetes.io/managed-by Helm pod-template-hash ##########
checksum/config ################################################################ prometheus.io/scrape true
ReplicaSet app-####-########## ########-####-####-####-############ apps/v1 kube-controller-manager Update v1 FieldsV1
{"f:metadata":{"f:annotations":{".":{},"f:checksum/config":{},"f:prometheus.io/scrape":{}},"f:generateName":{},
"f:labels":{".":{},"f:app.kubernetes.io/managed-by":{},"f:app.kubernetes.io/name":{},"f:pod-template-hash":{}},
"f:ownerReferences":{".":{},"k:{\"uid\":\"########-####-####-####-############\"}":{}}},"f:spec":{"f:dnsPolicy":{},
"f:enableServiceLinks":{},"f:restartPolicy":{},"f:schedulerName":{},"f:securityContext":{},"f:serviceAccountName":{},
"f:terminationGracePeriodSeconds":{}}} kubelet Update v1 ######## FieldsV1 {"f:status":{"f:conditions":{
"k:{\"type\":\"ContainersReady\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}},
"k:{\"type\":\"Initialized\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}},
"k:{\"type\":\"Ready\"}":{".":{},"f:lastProbeTime":{},"f:lastTransitionTime":{},"f:status":{},"f:type":{}}},
"f:containerStatuses":{},"f:hostIP":{},"f:phase":{},"f:podIP":{},"f:podIPs":{".":{},"k:{\"ip\":\"10.##.##.##\"}":{".":{},
"f:ip":{}}},"f:startTime":{}}} status kube-api-access-##### token kube-root-ca.crt ca.crt namespace metadata.namespace
Always ClusterFirst default ip-10-##-##-##.ec2.internal default-scheduler node.kubernetes.io/not-ready Exists NoExecute
node.kubernetes.io/unreachable Exists NoExecute PreemptLowerPriority Running Initialized True ######## Ready True
######## ContainersReady True ######## PodScheduled True ######## 10.##.##.## 10.##.##.## Burstable`
	containerText = `"k:{\"name\":\"app-####\"}":{".":{},"f:image":{},"f:imagePullPolicy":{},"f:livenessProbe":{".":{},
"f:failureThreshold":{},"f:httpGet":{".":{},"f:path":{},"f:port":{},"f:scheme":{}},"f:periodSeconds":{},
"f:successThreshold":{},"f:timeoutSeconds":{}},"f:name":{},"f:ports":{".":{},"k:{\"containerPort\":####,
\"protocol\":\"TCP\"}":{".":{},"f:containerPort":{},"f:name":{},"f:protocol":{}}},"f:resources":{".":{},"f:limits":{
".":{},"f:memory":{}},"f:requests":{".":{},"f:cpu":{},"f:memory":{}}},"f:terminationMessagePath":{},
"f:terminationMessagePolicy":{}} registry.example.com/team-##/app-####:v#.##.# http TCP memory ###Mi cpu ###m /healthz
kube-api-access-##### /var/run/secrets/kubernetes.io/serviceaccount /dev/termination-log IfNotPresent File ########
registry.example.com/team-##/app-####@sha256:################################################################
containerd://################################################################`
	variableText = `"k:{\"name\":\"SETTING_######\"}":{".":{},"f:name":{},"f:value":{}}, SETTING_###### service-########`
)

// pod returns a pod with one to three containers, each with 5 to 24 environment variables.
func pod(random *rand.Rand) string {
	text := podText
	for range 1 + random.IntN(3) {
		text += containerText + strings.Repeat(variableText, 5+random.IntN(20))
	}
	return strings.Map(func(character rune) rune {
		if character == '#' {
			return rune("0123456789abcdef"[random.IntN(16)])
		}
		return character
	}, text)
}
