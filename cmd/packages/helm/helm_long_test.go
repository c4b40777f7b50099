//go:build long

package helm

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cluster/membership"
)

// renderText renders the chart with Helm.
func renderText(t *testing.T, values object) (string, error) {
	t.Helper()
	b, err := json.Marshal(values)
	testkit.Must(t, err)
	file := filepath.Join(t.TempDir(), "values.yaml")
	testkit.Must(t, os.WriteFile(file, b, 0o600))
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", "run", "helm.sh/helm/v3/cmd/helm@v3.22.2", "template", "glimpse", "glimpse", "--namespace", "openstack", "--kube-version", "1.33", "--values", file)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%w: %s", err, errs.String())
	}
	return out.String(), nil
}

// Helm creates the CA, so its format must be the one of `glimpse cluster init`.
func TestNodesAcceptClusterSecretOfChart(t *testing.T) {
	all := render(t, readValues(t, "examples/s3.yaml", ""))
	dir, files := t.TempDir(), map[string][]byte{}
	for name, text := range at[object](all["Secret/glimpse-cluster"], "data") {
		b, err := base64.StdEncoding.DecodeString(text.(string))
		testkit.Must(t, err)
		files[name] = b
	}
	authority, err := ca.LoadAuthority(ca.KeyPair{Cert: files["ca.pem"], Key: files["ca-key.pem"]})
	testkit.Must(t, err)
	pair, err := authority.Issue("glimpse.openstack", "node-1", time.Now(), time.Hour)
	testkit.Must(t, err)
	files["node.pem"], files["node-key.pem"] = pair.Cert, pair.Key
	for name, b := range files {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	if _, err := ca.OpenIdentity(ca.Config{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "node-key.pem"), Label: "glimpse.openstack", Node: "node-1"}); err != nil {
		t.Error(err)
	}
	if err := membership.CheckKeyFile(filepath.Join(dir, "gossip.keys")); err != nil {
		t.Error(err)
	}
}
