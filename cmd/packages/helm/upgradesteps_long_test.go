//go:build long

package helm

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// upgradeWithoutHelm upgrades a single pod as Argo CD does. The pod becomes a cluster, and keeps its images.
func upgradeWithoutHelm(t *testing.T, k *testenv.Kubernetes) {
	t.Helper()
	k.AddImage(t, testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, "rendered")
	values := "--values glimpse/examples/single-node.yaml --set config.registry.url=" + k.MariaDB(t)
	r := newRelease(t, k, "rendered", values)
	apply := func(chart, sets string) {
		k.Shell(t, fmt.Sprintf("helm --namespace rendered template glimpse %s %s --set %s | "+
			"kubectl --namespace rendered apply -f -", chart, values, sets))
		r.awaitNodes(1)
	}
	apply(lastChart(t), "image.tag=rendered")
	image := r.upload()

	secrets := t.TempDir() + "/secrets"
	testenv.Run(t, nil, testenv.Binary(t), "cluster", "init", "--label", "glimpse", "--dir", secrets)
	r.kubectl("create secret generic glimpse-ca --from-file=" + secrets)
	apply("glimpse", "image.tag=new,clusterSecret=glimpse-ca")
	r.checkDownload(image)
	r.awaitCommand("cluster status")
}

// upgradeWithFewPermissions uses an account that may change only the objects of the chart.
func upgradeWithFewPermissions(t *testing.T, k *testenv.Kubernetes) {
	t.Helper()
	r := newRelease(t, k, "limited", "--values glimpse/examples/single-node.yaml --set replicaCount=1,"+
		"persistence.enabled=false,image.tag=new --kube-as-user deployer")
	grant := func(role, rights string) {
		r.kubectl("create role " + role + " " + rights)
		r.kubectl("create rolebinding " + role + " --user deployer --role " + role)
	}
	grant("chart", "--verb '*' --resource secrets,services,statefulsets,poddisruptionbudgets,networkpolicies")
	r.await(func() error { _, err := r.tryHelm("upgrade --install glimpse glimpse"); return err })
	_, err := r.tryHelm("upgrade glimpse glimpse")
	if !strings.Contains(fmt.Sprint(err), `cannot get resource "pods"`) {
		t.Errorf("the error does not name the missing permission: %v", err)
	}
	grant("pods", "--verb get --resource pods")
	r.await(func() error { _, err := r.tryHelm("upgrade glimpse glimpse"); return err })
}
