//go:build servers

package helm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// release is a release of the chart with the name glimpse, in its own namespace.
type release struct {
	*testenv.Kubernetes
	t         *testing.T
	namespace string
	values    string // options of each helm install and helm upgrade
	client    *http.Client
}

// inPod begins the arguments of kubectl for a command of the first node.
const inPod = "exec glimpse-0 -c glimpse -- glimpse "

// newRelease creates a namespace with the strictest level of Pod Security.
func newRelease(t *testing.T, k *testenv.Kubernetes, namespace, values string) release {
	t.Helper()
	k.Create(t, `{apiVersion: v1, kind: Namespace, metadata: {name: `+namespace+`, labels: {pod-security.kubernetes.io/enforce: restricted}}}`)
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return k.Dial(ctx, addr) }
	return release{k, t, namespace, values, &http.Client{Timeout: testenv.Limit, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

func (r release) tryKubectl(args string) (string, error) {
	return r.TryShell(r.t, "kubectl --namespace "+r.namespace+" "+args)
}

func (r release) kubectl(args string) string {
	r.t.Helper()
	out, err := r.tryKubectl(args)
	testkit.Must(r.t, err)
	return out
}

func (r release) tryHelm(args string) (string, error) {
	return r.TryShell(r.t, "helm --namespace "+r.namespace+" "+args+" "+r.values)
}

func (r release) helm(args string) {
	r.t.Helper()
	_, err := r.tryHelm(args)
	testkit.Must(r.t, err)
}

// await repeats a check until it succeeds. Each check starts a program or takes a connection, so the pauses are long.
func (r release) await(check func() error) {
	r.t.Helper()
	for began := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > testenv.Limit {
			r.t.Fatalf("%v\n%s", err, r.kubectl("get pods,events"))
		}
	}
}

// addQuota makes Kubernetes refuse each new pod that has a container without resources.
func (r release) addQuota() {
	r.kubectl("create quota all --hard=requests.cpu=20,requests.memory=64Gi,limits.memory=64Gi")
	r.kubectl("wait --for=jsonpath={.status.hard} quota/all --timeout=9m")
}

// awaitCommand repeats a command of the first node until it succeeds.
func (r release) awaitCommand(command string) {
	r.t.Helper()
	r.await(func() error { _, err := r.tryKubectl(inPod + command); return err })
}

// awaitNodes waits until n pods of the newest revision are ready, have formed one cluster, and the Service answers.
func (r release) awaitNodes(n int) {
	r.t.Helper()
	r.await(func() error { _, err := r.tryKubectl("rollout status statefulset/glimpse --timeout=30s"); return err })
	r.await(func() error {
		metrics, err := r.tryGet("http://" + r.podAddress(0) + ":9295/metrics")
		if err != nil {
			return err
		}
		if n > 1 && !strings.Contains(metrics, fmt.Sprintf("\nglimpse_members{state=\"ready\"} %d\n", n)) {
			return fmt.Errorf("the first node lacks some of %d ready members", n)
		}
		_, err = r.tryGet(r.images())
		return err
	})
}

// podIDs returns the names of the pods that don't terminate, with ids that change at each restart.
func (r release) podIDs() string {
	return r.kubectl(`get pods -o go-template='{{range .items}}{{with .metadata}}` +
		`{{if not .deletionTimestamp}}{{.name}}={{.uid}} {{end}}{{end}}{{end}}'`)
}

func (r release) podAddress(i int) string {
	return r.kubectl(fmt.Sprintf("get pod glimpse-%d -o jsonpath={.status.podIP}", i))
}

// images returns the URL of all images at the Service.
func (r release) images() string {
	return "http://" + r.kubectl("get service glimpse -o jsonpath={.spec.clusterIP}") + ":9292/v2/images"
}

func (r release) send(method, url string, body []byte, header http.Header) (code int, answer []byte, err error) {
	q, err := http.NewRequestWithContext(r.t.Context(), method, url, bytes.NewReader(body))
	testkit.Must(r.t, err)
	q.Header = header
	resp, err := r.client.Do(q)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(resp.Body)
	return resp.StatusCode, answer, err
}

func (r release) tryGet(url string) (string, error) {
	code, answer, err := r.send("GET", url, nil, http.Header{})
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("%s: %d %s", url, code, answer)
	}
	return string(answer), err
}

// get repeats a request, because the Service can lag behind the pods.
func (r release) get(url string) (answer string) {
	r.t.Helper()
	r.await(func() (err error) { answer, err = r.tryGet(url); return err })
	return answer
}

type image struct {
	ID   string
	data []byte
}

// tryUpload creates an image at the first node, and returns the status of its upload to a store.
func (r release) tryUpload(store string, data []byte) (int, image) {
	r.t.Helper()
	url, m := "http://"+r.podAddress(0)+":9292/v2/images", image{data: data}
	_, record, err := r.send("POST", url, []byte(`{"disk_format": "raw", "container_format": "bare"}`), http.Header{"Content-Type": {"application/json"}})
	testkit.Must(r.t, err)
	testkit.Must(r.t, json.Unmarshal(record, &m))
	code, _, err := r.send("PUT", url+"/"+m.ID+"/file", data, http.Header{"Content-Type": {"application/octet-stream"}, "X-Image-Meta-Store": {store}})
	testkit.Must(r.t, err)
	return code, m
}

// upload stores an image that is larger than the buffers of a connection.
func (r release) upload() image {
	r.t.Helper()
	code, m := r.tryUpload("main", testkit.Bytes(12<<20))
	if code != http.StatusNoContent {
		r.t.Fatalf("upload: %d", code)
	}
	return m
}

func (r release) checkDownload(m image) {
	r.t.Helper()
	if got := r.get(r.images() + "/" + m.ID + "/file"); got != string(m.data) {
		r.t.Errorf("the Service has sent %d bytes, which are not the image", len(got))
	}
}

// restartDuringDownloads restarts n pods, each of which has a slow download.
func restartDuringDownloads(r release, m image, n int) {
	var downloads sync.WaitGroup
	ctx, cancel := context.WithCancel(r.t.Context())
	defer downloads.Wait()
	defer cancel()
	for i := range n {
		addr := r.podAddress(i) + ":9292"
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/v2/images/"+m.ID+"/file", nil)
		testkit.Must(r.t, err)
		resp, err := (&http.Client{Transport: &http.Transport{DialContext: r.dialSlowly, DisableKeepAlives: true}}).Do(q)
		testkit.Must(r.t, err)
		downloads.Go(func() {
			defer resp.Body.Close()
			if got, err := r.readUntilAfterStop(ctx, addr, resp.Body); !bytes.Equal(got, m.data) {
				r.t.Errorf("the pod %d has sent %d of %d bytes: %v", i, len(got), len(m.data), err)
			}
		})
	}
	r.kubectl("rollout restart statefulset/glimpse")
	r.awaitNodes(n)
	downloads.Wait()
}

// dialSlowly connects with a small buffer. So the last bytes of a download are in the pod when its node has written them.
func (r release) dialSlowly(ctx context.Context, _, addr string) (net.Conn, error) {
	c, err := r.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return c, c.(*net.TCPConn).SetReadBuffer(128 << 10)
}

// readUntilAfterStop reads 32 KiB per second while the node accepts connections, and then 2 MiB per second.
func (r release) readUntilAfterStop(ctx context.Context, addr string, body io.Reader) ([]byte, error) {
	var got bytes.Buffer
	for step := int64(8 << 10); ; time.Sleep(250 * time.Millisecond) {
		if _, err := io.CopyN(&got, body, step); err != nil {
			return got.Bytes(), err
		}
		if c, err := r.Dial(ctx, addr); err == nil {
			c.Close()
		} else {
			step = 512 << 10
		}
	}
}
