package commands

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config/datadir"
)

const unusedDatabase = "mysql://glance:dbsecret@127.0.0.1:1/glance"

func TestSameJoinAgainChangesNothing(t *testing.T) {
	prepareInviter(t, unusedDatabase)
	machine := t.TempDir()
	join := joinLine("n1.invitation", machine) + " --no-connect"
	wantCommand(t, "cluster invite n1 --config source.yaml", 0, "")
	text, err := os.ReadFile("n1.invitation")
	testkit.Must(t, err)
	wantCommand(t, join, 0, "wrote")
	cert := filepath.Join(machine, "data", "node.pem")
	testkit.Must(t, os.WriteFile(cert, []byte("renewed"), 0o600))
	testkit.Must(t, os.WriteFile("n1.invitation", text, 0o600))
	wantCommand(t, join+" --set log.level=debug", 2, "replace it with --force")
	wantCommand(t, join, 0, "nothing was changed")
	if now, _ := os.ReadFile(cert); string(now) != "renewed" || exists("n1.invitation") {
		t.Errorf("the certificate is %q, and the invitation exists: %t", now, exists("n1.invitation"))
	}
	id, err := datadir.ReadID(filepath.Join(machine, "data"))
	testkit.Must(t, err)
	wantCommand(t, "cluster invite n1 --config source.yaml --id "+id, 0, "")
	wantCommand(t, join, 2, "replace it with --force")
}

func TestJoinNamesCopiesOfPolicyAndDoctorComparesThem(t *testing.T) {
	prepareInviter(t, unusedDatabase)
	machine, original := t.TempDir(), t.TempDir()
	rule := filepath.Join(original, "10.yaml")
	testkit.Must(t, os.WriteFile(rule, []byte(`publicize_image: "role:admin"`), 0o600))
	wantCommand(t, "cluster invite n1 --config source.yaml --set auth.policy_dirs=["+original+"]", 0, "")
	wantCommand(t, joinLine("n1.invitation", machine)+" --no-connect", 0, "Changes of "+original+" have no effect")
	hasFinding := func() bool {
		_, text := runWithReport(t, "doctor --config "+machine+"/glimpse.yaml")
		return strings.Contains(text, "differs from the original") && strings.Contains(text, original)
	}
	if hasFinding() {
		t.Error("an equal copy is a finding")
	}
	testkit.Must(t, os.WriteFile(filepath.Join(original, "20.yaml"), []byte(`get_images: "role:admin"`), 0o600))
	if !hasFinding() {
		t.Error("a further rule in the original is no finding")
	}
}

func TestDoctorComparesCopyOfCAWithOriginal(t *testing.T) {
	prepareInviter(t, unusedDatabase)
	machine, original := t.TempDir(), testkit.TempFile(t, testkit.CertificateUntil(t, "old", 100))
	wantCommand(t, "cluster invite n1 --config source.yaml --set auth.keystone.cafile="+original, 0, "")
	wantCommand(t, joinLine("n1.invitation", machine)+" --no-connect", 0, "")
	expect := func(differs bool) {
		t.Helper()
		_, text := runWithReport(t, "doctor --config "+machine+"/glimpse.yaml")
		if strings.Contains(text, original) != differs {
			t.Errorf("the original differs: %v; the doctor says: %s", differs, text)
		}
	}
	expect(false)
	testkit.Must(t, os.WriteFile(original, testkit.CertificateUntil(t, "new", 100), 0o600))
	expect(true)
	testkit.Must(t, os.Remove(original))
	expect(false)
}
