//go:build long

package helm

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The subtests share one Kubernetes, and mostly wait for pods.
func TestChartOnKubernetes(t *testing.T) {
	k := testenv.StartKubernetes(t)
	k.AddImage(t, testenv.StaticBinary(t), "new")
	k.AddVolumes(t, 6, "ReadWriteOnce")
	t.Run("Kubernetes", func(t *testing.T) { testReleases(t, k) })
	t.Run("OpenShift", func(t *testing.T) { testAssignedIDs(t, k) })
}

func testReleases(t *testing.T, k *testenv.Kubernetes) {
	t.Helper()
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
		upgradeGlance := installServiceOfGlance(r)
		r.helm("install glimpse glimpse --set image.tag=new,persistence.enabled=false,tls.secret=glance-tls-api")
		r.awaitNodes(1)
		r.kubectl("set selector service/glance-api glimpse-release=glimpse")
		r.client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
		r.get("https://" + r.kubectl("get service glance-api -o jsonpath={.spec.clusterIP}") + ":9292/v2/images")

		if err := upgradeGlance(); !strings.Contains(fmt.Sprint(err), "conflict") {
			t.Errorf("the manual announces a conflict: %v", err)
		}
		r.kubectl("set selector service/glance-api release_group=glance,application=glance,component=api")
		testkit.Must(t, upgradeGlance())
	})
	t.Run("one pod without a volume", func(t *testing.T) {
		t.Parallel()
		claimOnlyOnce(t, k)
	})
	t.Run("steps of the changelog", func(t *testing.T) {
		t.Parallel()
		upgradeWithFewPermissions(t, k)
		upgradeWithoutHelm(t, k)
	})
	t.Run("cluster beside Glance", func(t *testing.T) {
		t.Parallel()
		r := installLastRelease(t, k)
		image := r.upload()

		r.addQuota()
		r.helm("upgrade glimpse glimpse --set image.tag=new,replicaCount=2")
		r.awaitNodes(2)
		r.checkDownload(image)
		changeGossipKey(r)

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

		upgradeWhilePodIsDown(r)
		scaleDownToOnePod(r)
		r.checkDownload(image)
	})
}

// installServiceOfGlance installs a release with the Service of OpenStack-Helm.
func installServiceOfGlance(r release) (upgrade func() error) {
	chart := r.t.TempDir()
	testkit.Must(r.t, os.CopyFS(chart, fstest.MapFS{
		"Chart.yaml": {Data: []byte("{apiVersion: v2, name: glance, version: 1.0.0}")},
		"templates/service.yaml": {Data: []byte("apiVersion: v1\nkind: Service\nmetadata: {name: glance-api}\n" +
			"spec: {ports: [{port: 9292, targetPort: 443}], " +
			"selector: {release_group: glance, application: glance, component: api}}")},
	}))
	r.values = ""
	r.helm("install glance " + chart)
	return func() error { _, err := r.tryHelm("upgrade glance " + chart); return err }
}

// changeGossipKey follows the manual. Helm must then neither refuse an upgrade nor restore the old key.
func changeGossipKey(r release) {
	const keys = `get secret glimpse-cluster -o 'jsonpath={.data.gossip\.keys}'`
	old := r.kubectl(keys)
	r.Shell(r.t, `kubectl() { command kubectl --namespace `+r.namespace+` "$@"; }`+"\n"+
		testenv.DocBlocks(r.t, "console")["chartkey"])
	changed := r.kubectl(keys)
	r.helm("upgrade glimpse glimpse --set image.tag=new,replicaCount=2")
	if now := r.kubectl(keys); now == old || now != changed {
		r.t.Errorf("the keys were %s, then %s, and are now %s", old, changed, now)
	}
	r.awaitNodes(2)
}

// upgradeWhilePodIsDown gives the first of two pods a program that never becomes ready.
func upgradeWhilePodIsDown(r release) {
	const upgrade = "upgrade glimpse glimpse --set image.tag=new,"
	r.kubectl("set image pod/glimpse-0 glimpse=glimpse:pause")
	r.kubectl("wait --for=condition=Ready=false pod/glimpse-0 --timeout=9m")
	pods := r.podIDs()
	for _, change := range []string{"replicaCount=2,config.log.level=debug", "replicaCount=1"} {
		_, err := r.tryHelm(upgrade + change)
		if !strings.Contains(fmt.Sprint(err), "would stop glimpse-1, and no other pod is ready (glimpse-0)") {
			r.t.Fatalf("%s: %v", change, err)
		}
		r.helm(upgrade + change + ",allowOutage=true --dry-run=server")
	}
	r.helm(upgrade + "replicaCount=3,config.log.level=debug --dry-run=server")
	r.helm(upgrade + "replicaCount=2") // changes no pod
	if now := r.podIDs(); now != pods {
		r.t.Errorf("the pods %s have become %s", pods, now)
	}
	r.kubectl("delete pod glimpse-0")
	r.awaitNodes(2)
}

// scaleDownToOnePod has a release whose values don't show the kind of its database.
func scaleDownToOnePod(r release) {
	first, _, _ := strings.Cut(r.podIDs(), " ")
	for range 2 {
		r.helm("upgrade glimpse glimpse --set image.tag=new,replicaCount=1")
		r.kubectl("wait --for=delete pod/glimpse-1 --timeout=9m")
		r.awaitNodes(1)
		if now := r.podIDs(); now != first+" " {
			r.t.Errorf("the pod %s has become %s", first, now)
		}
	}
	r.awaitCommand("cluster forget glimpse-1")
	r.awaitCommand("top --check")
}

// testAssignedIDs adds an API of OpenShift to the cluster, and sets the ids as the admission of OpenShift does.
func testAssignedIDs(t *testing.T, k *testenv.Kubernetes) {
	t.Helper()
	const (
		values = "--values glimpse/examples/single-node.yaml --set image.tag=new"
		ids    = "get statefulset glimpse -o 'jsonpath={..runAsUser} {..runAsGroup} {..fsGroup}'"
	)
	former := newRelease(t, k, "permitted", values+",replicaCount=0")
	former.helm("install glimpse " + lastChart(t))
	k.Create(t, `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
		metadata: {name: securitycontextconstraints.security.openshift.io},
		spec: {group: security.openshift.io, scope: Cluster,
		names: {plural: securitycontextconstraints, kind: SecurityContextConstraints},
		versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`)
	former.await(func() error { _, err := former.tryKubectl("get securitycontextconstraints"); return err })
	former.helm("upgrade glimpse glimpse")
	if got := former.kubectl(ids); got != "42415 42415 42415" {
		t.Errorf("after the upgrade, the ids are %q", got)
	}

	r := newRelease(t, k, "assigned", values+",replicaCount=0")
	r.helm("install glimpse glimpse")
	if got := r.kubectl(ids); got != "  " {
		t.Errorf("a new release has the ids %q", got)
	}
	r.kubectl(`patch statefulset glimpse -p '{"spec": {"replicas": 1, "template": {"spec":
		{"securityContext": {"runAsUser": 60000, "runAsGroup": 0, "fsGroup": 60000}}}}}'`)
	r.awaitNodes(1)
	r.checkDownload(r.upload())
	checkPortForward(r)
	r.awaitCommand("top --check")
}

// lastChart returns the folder of the chart of the last release.
func lastChart(t *testing.T) string {
	t.Helper()
	dir, last := t.TempDir(), testenv.BuildRelease(t, testenv.LastRelease(t))
	testenv.RunShell(t, "../../..", "git archive "+last.Commit+" cmd/packages | tar -xC "+dir)
	return dir + "/cmd/packages/helm/glimpse"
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
	k.AddImage(t, testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, "released")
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
	r.helm("install glimpse " + lastChart(t) + " --set image.tag=released,replicaCount=2")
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
