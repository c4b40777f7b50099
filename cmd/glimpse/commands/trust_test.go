package commands

import (
	"bytes"
	"net/http"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestClusterCertCopiesNoKeyAndAddsNoCA(t *testing.T) {
	dir := t.TempDir()
	command := func(ca testkit.Certificate) string {
		return "cluster cert --ca " + ca.File() + " --ca-key " + ca.File() + " --set data_dir=" + dir + " --set cluster.label=test" +
			" --set registry.url=http://127.0.0.1:1 --set cluster.tls.ca=" + dir + "/ca.pem --set cluster.tls.cert=" + dir + "/node.pem" +
			" --set cluster.tls.key=" + dir + "/node-key.pem"
	}
	root := testkit.SelfSigned(t, "root", testkit.AsCA)
	wantCommand(t, command(root), 0, "created")
	wantCommand(t, command(root), 0, "created")
	wantCommand(t, command(testkit.SelfSigned(t, "root", testkit.AsCA)), 1, "does not contain this CA")
	wantCommand(t, command(testkit.SelfSigned(t, "root", testkit.AsCA, testkit.Expired)), 1, "CA expired")
	wantCommand(t, command(root.Issue("node")), 1, "not the certificate of a CA")
	if got, err := os.ReadFile(dir + "/ca.pem"); !bytes.Equal(got, root.Cert) {
		t.Errorf("all users can read %s, %v", got, err)
	}
}

func TestDoctorDoesNotLendCAOfUserToNova(t *testing.T) {
	cert := testkit.SelfSigned(t, "balancer")
	t.Setenv("OS_CACERT", cert.File())
	conf := testkit.TempFile(t, []byte("[glance]\nendpoint_override = "+cert.Serve(http.NotFoundHandler())))
	if _, all := runWithReport(t, "doctor --nova-config "+conf); !strings.Contains(all, "x509") {
		t.Errorf("the certificate is accepted:\n%s", all)
	}
}
