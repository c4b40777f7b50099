//go:build servers

package helm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/backends/driver"
	"glimpse/backends/file"
	"glimpse/backends/open"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

// at returns a value inside an object, or the zero value.
func at[T any](o any, path ...any) (none T) {
	for _, p := range path {
		switch key := p.(type) {
		case string:
			m, _ := o.(object)
			o = m[key]
		case int:
			l, _ := o.([]any)
			if key >= len(l) {
				return none
			}
			o = l[key]
		}
	}
	v, _ := o.(T)
	return v
}

// writeJSON returns a file with the value. JSON is also YAML.
func writeJSON(t *testing.T, value any) (file string) {
	t.Helper()
	text, err := json.Marshal(value)
	testkit.Must(t, err)
	file = filepath.Join(t.TempDir(), "file.yaml")
	testkit.Must(t, os.WriteFile(file, text, 0o600))
	return file
}

// render returns the objects of a release in the namespace openstack, by kind and name.
func render(t *testing.T, release string, values object, options ...string) map[string]object {
	t.Helper()
	args := []string{"template", release, "glimpse", "--namespace", "openstack", "--values", writeJSON(t, values)}
	text := testenv.Run(t, nil, testenv.Helm(t), append(args, options...)...)
	all := map[string]object{}
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var o object
		if err := d.Decode(&o); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err, text)
		}
		if o != nil {
			all[o["kind"].(string)+"/"+at[string](o, "metadata", "name")] = o
		}
	}
}

// loadAPI returns the schemas of Kubernetes' API by kind. They are in the test data of its Go client.
func loadAPI(t *testing.T) map[string]*jsonschema.Schema {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", "k8s.io/client-go@v0.37.2").Output()
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("the Go client of Kubernetes can't be downloaded")
	}
	var m struct{ Dir string }
	if err := errors.Join(err, json.Unmarshal(out, &m)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	kinds := map[string]*jsonschema.Schema{}
	for kind, of := range map[string][2]string{"Secret": {"api", "core"}, "Service": {"api", "core"}, "StatefulSet": {"apis__apps", "apps"}} {
		b, err := os.ReadFile(filepath.Join(m.Dir, "openapi/openapitest/testdata", of[0]+"__v1_openapi.json"))
		testkit.Must(t, err)
		doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
		testkit.Must(t, err)
		refuseUnknownFields(doc)
		c := jsonschema.NewCompiler()
		testkit.Must(t, c.AddResource("api.json", doc))
		if kinds[kind], err = c.Compile("api.json#/components/schemas/io.k8s.api." + of[1] + ".v1." + kind); err != nil {
			t.Fatal(err)
		}
	}
	return kinds
}

func refuseUnknownFields(schema any) {
	switch s := schema.(type) {
	case object:
		if _, ok := s["properties"].(object); ok && s["type"] == "object" {
			s["additionalProperties"] = false
		}
		for _, v := range s {
			refuseUnknownFields(v)
		}
	case []any:
		for _, v := range s {
			refuseUnknownFields(v)
		}
	}
}

func TestChartMatchesKubernetesAPIAndConfiguration(t *testing.T) {
	api := loadAPI(t)
	for name, values := range map[string]object{
		"single node":    readValues(t, "examples/single-node.yaml", ""),
		"OpenStack-Helm": readValues(t, "examples/openstack-helm.yaml", ""),
		"more Secrets":   readValues(t, "examples/openstack-helm.yaml", "glanceSources: [{secret: {name: glance-db-conn}}]"),
		"TLS":            readValues(t, "examples/openstack-helm.yaml", "tls: {secret: glance-tls-api}"),
		"S3":             readValues(t, "examples/s3.yaml", "monitoring: {enabled: true}"),
		"other values":   readValues(t, "examples/s3.yaml", "{persistence: {enabled: false}, clusterSecret: ca, pod: {nodeSelector: {disk: nvme}, topologySpreadConstraints: [{topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}]}, service: {annotations: {a: b}, spec: {type: LoadBalancer}}}"),
	} {
		t.Run(name, func(t *testing.T) {
			all := render(t, "glimpse", values)
			for id, o := range all {
				if s := api[at[string](o, "kind")]; s != nil {
					if err := checkSchema(s, o); err != nil {
						t.Errorf("%s: %v", id, err)
					}
				}
			}
			pod := at[object](all["StatefulSet/glimpse"], "spec", "template", "spec")
			for _, m := range at[[]any](pod, "containers", 0, "volumeMounts") {
				if at[string](m, "name") == "ca" {
					t.Error("the node can read the key of the CA")
				}
			}
			if values["monitoring"] != nil && (len(at[[]any](all["PrometheusRule/glimpse"], "spec", "groups")) == 0 || !json.Valid([]byte(at[string](all["ConfigMap/glimpse-dashboard"], "data", "glimpse-dashboard.json")))) {
				t.Error("the alerts or the dashboard are missing")
			}
			if name == "more Secrets" {
				checkSources(t, pod)
			}
			if values["glanceSecret"] == nil {
				checkConfig(t, at[string](all["Secret/glimpse"], "stringData", "glimpse.yaml"), pod)
			}
		})
	}
}

// OpenStack-Helm's nginx listens on 443, and in earlier releases on 9292. The Service of Glance keeps this port.
func TestPodsServeTLSOnPortOfGlance(t *testing.T) {
	for port, want := range map[int]struct {
		plain  int
		sysctl string
	}{443: {9292, "443"}, 9292: {9291, ""}} {
		all := render(t, "glimpse", readValues(t, "examples/s3.yaml", fmt.Sprintf("tls: {secret: api, port: %d}", port)))
		pod := at[object](all["StatefulSet/glimpse"], "spec", "template", "spec")
		var c object
		testkit.Must(t, yaml.Unmarshal([]byte(at[string](all["Secret/glimpse"], "stringData", "glimpse.yaml")), &c))
		if at[string](c, "listen", "tls", "address") != fmt.Sprint("0.0.0.0:", port) ||
			at[string](c, "listen", "api") != fmt.Sprint("0.0.0.0:", want.plain) ||
			at[int](pod, "containers", 0, "ports", 0, "containerPort") != want.plain {
			t.Errorf("%d: the node listens on %v, and the pod is %v", port, c["listen"], pod)
		}
		security := at[object](pod, "securityContext")
		if at[string](security, "sysctls", 0, "value") != want.sysctl || !at[bool](security, "runAsNonRoot") {
			t.Errorf("%d: the security context is %v", port, security)
		}
	}
}

// Each series has the labels that the Prometheus Operator gives to the targets of the chart's PodMonitor.
func TestAlertsNameReleaseWithoutNodes(t *testing.T) {
	rules := writeJSON(t, render(t, "images", object{"monitoring": object{"enabled": true}})["PrometheusRule/images"]["spec"])
	const (
		down     = `{alertname="GlimpseDown", job="images", namespace="openstack"}`
		nodeDown = `{alertname="GlimpseNodeDown", job="images"}`
	)
	var tests []object
	for name, c := range map[string]struct{ first, second, alert string }{
		"all pods answer":      {"1x30", "1x30", ""},
		"one pod is silent":    {"1x30", "1x5 0x25", nodeDown},
		"all pods are silent":  {"1x15 0x15", "1x15 0x15", down},
		"all pods are Pending": {"1x5 stale", "1x5 stale", down},
		"no pod has ever run":  {"_", "_", down},
		"pods come and go":     {"1x15 0x3 stale", "1x5 stale", down},
	} {
		check := object{"expr": `count by (alertname, job, namespace) (ALERTS{alertstate="firing"})`, "eval_time": "20m"}
		if c.alert != "" {
			check["exp_samples"] = []object{{"labels": c.alert, "value": 1}}
		}
		tests = append(tests, object{"name": name, "interval": "1m", "promql_expr_test": []object{check}, "input_series": []object{
			{"series": `up{job="images", namespace="openstack", instance="a"}`, "values": c.first},
			{"series": `up{job="images", namespace="openstack", instance="b"}`, "values": c.second},
			{"series": `up{job="images", namespace="another-cloud", instance="c"}`, "values": "1x30"},
			{"series": `up{job="keystone", namespace="openstack", instance="d"}`, "values": "0x30"},
		}})
	}
	testenv.Run(t, nil, "promtool", "test", "rules", writeJSON(t, object{"rule_files": []string{rules}, "tests": tests}))
}

// checkSources checks that the node reads the further Secrets with settings of Glance.
func checkSources(t *testing.T, pod object) {
	t.Helper()
	text, err := json.Marshal(pod)
	testkit.Must(t, err)
	for _, want := range []string{`"--config-dir=/etc/glance.conf.d"`, `"mountPath":"/etc/glance.conf.d"`, `"sources":[{"secret":{"name":"glance-db-conn"}}]`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the pod lacks %s", want)
		}
	}
}

// gossipAddress returns the address that the node announces in a pod with this IP address.
func gossipAddress(t *testing.T, pod object, ip string) (address string) {
	t.Helper()
	for i := range at[[]any](pod, "containers", 0, "env") {
		if v := at[object](pod, "containers", 0, "env", i); v["name"] == "GLIMPSE_CLUSTER_ADVERTISE_GOSSIP" {
			address = strings.ReplaceAll(at[string](v, "value"), "$(POD_IP)", ip)
		}
	}
	if host, port, err := net.SplitHostPort(address); host != ip || port != "7946" {
		t.Errorf("the pod %s announces %q: %v", ip, address, err)
	}
	return address
}

// checkConfig reads the configuration as the node in a pod does.
func checkConfig(t *testing.T, text string, pod object) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	env := []string{"GLIMPSE_CLUSTER_ADVERTISE_GOSSIP=" + gossipAddress(t, pod, "10.1.2.3"), "GLIMPSE_NODE_ZONE="}
	gossipAddress(t, pod, "fd00::1")
	if at[[]any](pod, "containers", 0, "envFrom") != nil {
		env = append(env, "GLIMPSE_REGISTRY_URL=mysql://glance:x@db/glance", "GLIMPSE_AUTH_KEYSTONE_PASSWORD=x", "GLIMPSE_STORES_S3_ACCESS_KEY=x", "GLIMPSE_STORES_S3_SECRET_KEY=x")
	}
	c, err := config.Load(file, env, nil)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	for probe, path := range map[string]string{"startupProbe": "/livez", "livenessProbe": "/livez", "readinessProbe": "/readyz"} {
		get := at[object](pod, "containers", 0, probe, "httpGet")
		if get["path"] != path || get["port"] != "monitoring" || c.Listen.Monitoring != "0.0.0.0:9295" {
			t.Errorf("%s asks %v, and the node listens on %s", probe, get, c.Listen.Monitoring)
		}
	}
	// Otherwise the volumes of a removed release keep its CA, and new pods with a new CA can't start.
	if strings.HasPrefix(c.Cluster.TLS.CA, c.DataDir) {
		t.Error("the CA is in the data folder")
	}
	if grace := at[int](pod, "terminationGracePeriodSeconds"); float64(grace) <= (c.Limits.ShutdownDelay + c.Limits.ShutdownGrace).Seconds() {
		t.Errorf("Kubernetes kills the node after %d s, although it needs up to %s + %s to stop", grace, c.Limits.ShutdownDelay, c.Limits.ShutdownGrace)
	}
}

// templateWith lets Helm parse the text of the values, and returns the output or the error.
func templateWith(t *testing.T, values string) (string, error) {
	file := filepath.Join(t.TempDir(), "values.yaml")
	testkit.Must(t, os.WriteFile(file, []byte(values), 0o600))
	return testenv.TryRun(t, nil, testenv.Helm(t), "template", "glimpse", "glimpse", "--values", file,
		"--set", "replicaCount=1,config.auth.mode=none,config.auth.force=true", "--show-only", "templates/secrets.yaml")
}

// loadMainStore returns the configuration of the pods, and its store main.
func loadMainStore(t *testing.T, values string) (config.Config, open.Config) {
	t.Helper()
	text, err := templateWith(t, values)
	testkit.Must(t, err)
	var secret object
	testkit.Must(t, yaml.Unmarshal([]byte(text), &secret))
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte(at[string](secret, "stringData", "glimpse.yaml")), 0o600))
	c, err := config.Load(file, nil, nil)
	testkit.Must(t, err)
	store, err := open.Decode("main", c.Stores["main"], driver.Dirs{Data: c.DataDir})
	testkit.Must(t, err)
	return c, store
}

func TestModesAndSwitchesSurviveHelm(t *testing.T) {
	const values = "config: {stores: {main: {type: file, path: images, cache: off, file_perm: %s}}}"
	for text, want := range map[string]file.Mode{"0640": 0o640, "0600": 0o600, "644": 0o644, `"440"`: 0o440} {
		_, store := loadMainStore(t, fmt.Sprintf(values, text))
		if store.Driver.(*file.Driver).FilePerm != want || store.Cache != "off" {
			t.Errorf("%s: got %+v and %q", text, store.Driver, store.Cache)
		}
	}
	if text, err := templateWith(t, fmt.Sprintf(values, "0670")); !strings.Contains(fmt.Sprint(text, err), "in quotes") {
		t.Errorf("a number with two meanings: %s, %v", text, err)
	}
}

func TestChartNamesFoldersThatEndWithThePod(t *testing.T) {
	const store = "config: {stores: {main: {type: file, path: /srv/images/main}}}\n" +
		"extraVolumeMounts: [{name: images, mountPath: /srv/images}]\n"
	for values, want := range map[string]bool{
		"":                              false,
		"persistence: {enabled: false}": true,
		"{persistence: {enabled: false}, config: {temporary_folders: []}}":             false,
		"config: {stores: {main: {type: file, path: /tmp/images}}}":                    true,
		store + "extraVolumes: [{name: images, emptyDir: {medium: Memory}}]":           true,
		store + "extraVolumes: [{name: images, ephemeral: {volumeClaimTemplate: {}}}]": true,
		store + "persistence: {enabled: false}\nextraVolumes: [{name: other, emptyDir: {}}, " +
			"{name: images, persistentVolumeClaim: {claimName: images}}]": false,
	} {
		if c, store := loadMainStore(t, values); c.IsTemporary(store) != want {
			t.Errorf("%s: the temporary folders are %q", values, c.TemporaryFolders)
		}
	}
	example, err := json.Marshal(render(t, "glimpse", readValues(t, "examples/openstack-helm.yaml", "")))
	if !strings.Contains(string(example), `--set=temporary_folders=[\"/var/lib/glance/images\"]`) {
		t.Errorf("the example for OpenStack-Helm names no folder: %v", err)
	}
}
