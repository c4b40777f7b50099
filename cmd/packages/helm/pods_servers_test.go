//go:build servers

package helm

import (
	"fmt"
	"reflect"
	"testing"

	"glimpse/bench/testkit"

	"go.yaml.in/yaml/v3"
)

// renderPod returns the template of the pods for the text of some values.
func renderPod(t *testing.T, text string, options ...string) object {
	t.Helper()
	values := object{}
	testkit.Must(t, yaml.Unmarshal([]byte(text), &values))
	return at[object](render(t, "glimpse", values, options...)["StatefulSet/glimpse"], "spec", "template")
}

// Kubernetes restarts all pods whose template differs. TestChartOnKubernetes has the cases with running pods.
func TestOnePodIsLikeSeveralIfValuesAllowCluster(t *testing.T) {
	const database = "config: {registry: {url: 'mysql+pymysql://glance:x@db/glance'}}\n"
	for values, want := range map[string]bool{
		database:                              true,
		"{envSecret: env, clusterSecret: ca}": true,
		"envSecret: env":                      false, // the database can be SQLite
		"clusterSecret: ca":                   false,
		"config: {registry: {url: 'http://glance:9292'}}": false,
		database + "persistence: {enabled: false}":        false,
	} {
		one, two := renderPod(t, values, "--set=replicaCount=1"), renderPod(t, values, "--set=replicaCount=2")
		if reflect.DeepEqual(one, two) != want {
			t.Errorf("%s: one pod is %v, and each of two is %v", values, one, two)
		}
	}
}

func TestCacheOnDiskOfMachineStaysClearOfEvictions(t *testing.T) {
	const (
		store = "config: {stores: {main: {type: file, path: images}}, cache: {disk: {%s}}}\n"
		mount = "extraVolumeMounts: [{name: fast, mountPath: /fast}]\n"
	)
	for _, c := range []struct {
		disk, values string
		want         float64
	}{
		{"", "", 0.05},
		{"", "persistence: {enabled: false}", 0.2},
		{"min_free: 12%", "persistence: {enabled: false}", 0.12},
		{"path: /tmp/cache", "", 0.2},
		{"path: /fast", mount + "extraVolumes: [{name: fast, emptyDir: {}}]", 0.2},
		{"path: /faster", mount + "extraVolumes: [{name: fast, emptyDir: {}}]", 0.05},
		{"path: /fast", mount + "extraVolumes: [{name: fast, ephemeral: {volumeClaimTemplate: {}}}]", 0.05},
	} {
		if got, _ := loadMainStore(t, fmt.Sprintf(store, c.disk)+c.values); float64(got.Cache.Disk.MinFree) != c.want {
			t.Errorf("%+v: min_free is %v", c, got.Cache.Disk.MinFree)
		}
	}
}

func TestOnlyOpenShiftChoosesTheIDsOfPods(t *testing.T) {
	const openShift, kubernetes = "security.openshift.io/v1", "v1"
	for _, c := range []struct{ api, values, want string }{
		{kubernetes, "", "42415 42415 42415"},
		{kubernetes, "pod: {securityContext: {runAsUser: 7, fsGroup: 0}}", "7 42415 0"},
		{kubernetes, "pod: {securityContext: {runAsUser: null}}", "<nil> 42415 42415"},
		{openShift, "", "<nil> <nil> <nil>"},
		{openShift, "pod: {securityContext: {runAsUser: 42415, fsGroup: 42415}}", "42415 <nil> 42415"},
	} {
		s := at[object](renderPod(t, c.values, "--api-versions", c.api), "spec", "securityContext")
		got := fmt.Sprintf("%v %v %v", s["runAsUser"], s["runAsGroup"], s["fsGroup"])
		if got != c.want || !at[bool](s, "runAsNonRoot") {
			t.Errorf("%+v: the security context is %v", c, s)
		}
	}
	pod := renderPod(t, "pod: {securityContext: {runAsNonRoot: null, seccompProfile: null}}")
	if s := at[object](pod, "spec", "securityContext"); fmt.Sprint(s["runAsUser"]) != "42415" {
		t.Errorf("without its other defaults, the security context is %v", s)
	}
}
