//go:build long

package helm

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The subtests share one Kubernetes, and mostly wait for pods.
func TestChartOnKubernetes(t *testing.T) {
	k := testenv.StartKubernetes(t)
	k.AddImage(t, testenv.StaticBinary(t), "new")
	k.AddVolumes(t, 4, "ReadWriteOnce")
	t.Run("single node", func(t *testing.T) {
		t.Parallel()
		r := newRelease(t, k, "single", "--values glimpse/examples/single-node.yaml")
		r.addQuota()
		r.helm("install glimpse glimpse --set image.tag=new")
		r.awaitNodes(1)
		checkPortForward(r)
		image := r.upload()
		enlargeVolumes(r)
		r.checkDownload(image)
	})
	t.Run("TLS on the port of Glance's nginx", func(t *testing.T) {
		t.Parallel()
		r := newRelease(t, k, "tls", "--values glimpse/examples/single-node.yaml")
		cert, key := testenv.Certificate(t)
		r.kubectl("create secret tls glance-tls-api --cert " + cert + " --key " + key)
		r.kubectl("create service clusterip glance-api --tcp=9292:443")
		r.helm("install glimpse glimpse --set image.tag=new,persistence.enabled=false,tls.secret=glance-tls-api")
		r.awaitNodes(1)
		r.kubectl("set selector service/glance-api glimpse-release=glimpse")
		r.client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
		r.get("https://" + r.kubectl("get service glance-api -o jsonpath={.spec.clusterIP}") + ":9292/v2/images")
	})
	t.Run("one pod without a volume", func(t *testing.T) {
		t.Parallel()
		claimOnlyOnce(t, k)
	})
	t.Run("cluster beside Glance", func(t *testing.T) {
		t.Parallel()
		r := installLastRelease(t, k)
		image := r.upload()

		r.addQuota()
		r.helm("upgrade glimpse glimpse --set image.tag=new,replicaCount=2")
		r.awaitNodes(2)
		r.checkDownload(image)

		r.helm("upgrade glimpse glimpse --set image.tag=new,replicaCount=3")
		r.awaitNodes(3)
		checkKeyCommand(r)
		restartDuringDownloads(r, image, 3)
		checkUnusedFolder(r)

		r.helm("upgrade glimpse glimpse --set image.tag=new,replicaCount=2")
		r.kubectl("wait --for=delete pod/glimpse-2 --timeout=9m")
		r.awaitCommand("cluster forget glimpse-2")
		r.awaitNodes(2)
		r.checkDownload(image)
		r.awaitCommand("top --check")
	})
}

// checkPortForward opens the status, which serves only certain accounts, through a connection of the container runtime.
func checkPortForward(r release) {
	r.t.Helper()
	r.Shell(r.t, "kubectl --namespace "+r.namespace+` port-forward glimpse-0 9294 >/dev/null &
		trap "kill $!" EXIT
		curl --fail --silent --show-error --noproxy '*' --retry 30 --retry-delay 1 --retry-connrefused \
			http://127.0.0.1:9294/status.json`)
}

// claimOnlyOnce installs a release on the database of a former one, and later kills its only pod.
func claimOnlyOnce(t *testing.T, k *testenv.Kubernetes) {
	t.Helper()
	values := "--values glimpse/examples/single-node.yaml" +
		" --set image.tag=new,persistence.enabled=false,config.registry.url=" + k.MariaDB(t)
	former := newRelease(t, k, "former", values)
	former.helm("install glimpse glimpse")
	former.awaitNodes(1)
	_, _, err := former.send("POST", former.images(), []byte("{}"), http.Header{"Content-Type": {"application/json"}})
	testkit.Must(t, err)
	former.kubectl("delete statefulset glimpse --cascade=foreground")

	r := newRelease(t, k, "claimed", values)
	r.helm("install glimpse glimpse")
	r.awaitNodes(1)
	r.await(func() error {
		out, err := r.tryKubectl(inPod + "service run reaper")
		if !strings.Contains(fmt.Sprint(out, err), "glimpse db claim") {
			return fmt.Errorf("the new release does not ask for the claim: %s", fmt.Sprint(out, err))
		}
		return nil
	})
	r.Shell(t, strings.ReplaceAll(testenv.DocBlocks(t, "console")["chartclaim"], "openstack", r.namespace))
	r.awaitCommand("service run reaper")
	r.kubectl("delete pod glimpse-0 --grace-period=1") // the node is killed during limits.shutdown_delay
	r.awaitNodes(1)
	r.awaitCommand("service run reaper")
}

// enlargeVolumes follows the message of the chart.
func enlargeVolumes(r release) {
	const state = "get secrets,statefulsets,pvc -o 'jsonpath={range .items[*]}{.metadata.uid}{.metadata.generation}{.data}{end}'"
	before, volumes := r.kubectl(state), r.kubectl("get pvc -o jsonpath={..uid}")
	var message string
	for _, change := range []string{"enabled=false", "storageClass=other", "size=10Gi", "size=30Gi"} {
		_, err := r.tryHelm("upgrade glimpse glimpse --set image.tag=new,persistence." + change)
		if message = fmt.Sprint(err); !strings.Contains(message, "Nothing was changed") || r.kubectl(state) != before {
			r.t.Fatalf("%s was not refused in time: %s", change, message)
		}
	}
	r.Shell(r.t, strings.Join(regexp.MustCompile(`(?m)^  kubectl .*$`).FindAllString(message, -1), "\n"))
	for _, size := range []string{"30Gi", "30720Mi"} {
		r.helm("upgrade glimpse glimpse --set image.tag=new,persistence.size=" + size)
	}
	r.awaitNodes(1)
	if got := r.kubectl("get pvc -o 'jsonpath={..uid} {..requests.storage}'"); got != volumes+" 30Gi" {
		r.t.Errorf("the volume %s has become %s", volumes, got)
	}
}

// installLastRelease installs two nodes with the chart and the binary of the last release. As in OpenStack-Helm, the configuration of
// Glance has a store in a temporary folder beside the real one.
func installLastRelease(t *testing.T, k *testenv.Kubernetes) release {
	t.Helper()
	last, dir := testenv.BuildRelease(t, testenv.LastRelease(t)), t.TempDir()
	k.AddImage(t, last.Binary, "released")
	testenv.RunShell(t, "../../..", "git archive "+last.Commit+" cmd/packages | tar -xC "+dir)
	values := readValues(t, "examples/openstack-helm.yaml", `
envSecret: glimpse-env
config: {auth: {mode: none, force: true}, cache: {memory: {size: 128MiB}}}
persistence: {size: 1Gi}
resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 1Gi}}`)
	values["extraVolumes"] = append(at[[]any](values, "extraVolumes"), object{"name": "main", "persistentVolumeClaim": object{"claimName": "main"}})
	values["extraVolumeMounts"] = append(at[[]any](values, "extraVolumeMounts"), object{"name": "main", "mountPath": "/srv/main"})
	r := newRelease(t, k, "openstack", "--values "+writeJSON(t, values))

	k.AddVolumes(t, 1, "ReadWriteMany")
	k.Create(t, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: main, namespace: openstack},
		spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}}`)
	r.kubectl("create secret generic glimpse-env --from-literal=GLIMPSE_STORES_MAIN_SHARED=true") // adopt sees no network file system
	r.kubectl(`create secret generic glance-etc --from-literal=glance-api.conf='
[DEFAULT]
enabled_backends = file:file,main:file
[database]
connection = ` + k.MariaDB(t) + `
[glance_store]
default_backend = main
[file]
filesystem_store_datadir = /var/lib/glance/images
[main]
filesystem_store_datadir = /srv/main'`)
	r.helm("install glimpse " + dir + "/cmd/packages/helm/glimpse --set image.tag=released,replicaCount=2")
	r.awaitNodes(2)
	return r
}

// checkKeyCommand expects advice, because the gossip keys of a pod are read-only.
func checkKeyCommand(r release) {
	key := strings.TrimSpace(r.kubectl(inPod + "cluster key new"))
	if _, err := r.tryKubectl(inPod + "cluster key add " + key); !strings.Contains(fmt.Sprint(err), "such as a Secret") {
		r.t.Errorf("cluster key add does not name the Secret: %v", err)
	}
}

// checkUnusedFolder expects no alarm, although the temporary folder of each pod has lost its marker.
func checkUnusedFolder(r release) {
	if metrics := r.get("http://" + r.podAddress(0) + ":9295/metrics"); !strings.Contains(metrics, `glimpse_store_unavailable{store="file"} 0`) {
		r.t.Error("the store without images is unavailable")
	}
	if code, _ := r.tryUpload("file", testkit.Bytes(10)); code != 410 {
		r.t.Errorf("an upload to the temporary folder: %d", code)
	}
	r.awaitCommand("doctor")
}
