package commands

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestAdoptFindsFoldersThatTheServiceCannotWrite(t *testing.T) {
	folders := []string{"/srv/a", "/srv/b/images"}
	for properties, want := range map[string][]string{
		"ProtectSystem=no\nReadWritePaths=\n":                    nil, // no such service
		"ProtectSystem=strict\nReadWritePaths=\n":                folders,
		"ReadWritePaths=/srv/b /srv/aa\nProtectSystem=strict\n":  {"/srv/a"},
		"ReadWritePaths=-/srv/a /srv/b/\nProtectSystem=strict\n": nil,
	} {
		if got := readOnlyFolders(properties, folders); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", properties, got, want)
		}
	}
}

// testHost is a temporary root with an installed service. It records programs, and runs none.
type testHost struct {
	host
	changes []string
	failing string // a program
}

func (h *testHost) dropIn() string {
	return h.root + "/etc/systemd/system/glimpse.service.d/folders.conf"
}

// useTestHost keeps the commands away from the users and the systemd of this machine.
func useTestHost(t *testing.T) *testHost {
	h, former := &testHost{root: t.TempDir()}, thisHost
	h.run = func(_ context.Context, args ...string) (string, error) {
		switch {
		case args[1] == "show":
			text, _ := os.ReadFile(h.dropIn())
			return "ProtectSystem=strict\n" + string(text), nil
		case args[0] == h.failing:
			return "cannot lock /etc/group\n", errors.New("exit status 1")
		}
		h.changes = append(h.changes, strings.Join(args, " "))
		return "", nil
	}
	thisHost = h.host
	t.Cleanup(func() { thisHost = former })
	return h
}

func TestTrialGetsNoAccess(t *testing.T) {
	useTestHost(t)
	prepareInviter(t, unreachableDatabase)
	testkit.Must(t, os.WriteFile("glance-api.conf", []byte(glanceWithFolder), 0o600))
	const adopt, refusal = "adopt glance-api.conf --no-connect -o new.yaml --set auth.mode=none --grant-access ", "gives a trial no access"
	wantCommand(t, adopt+"--trial copy", 2, refusal)
	wantCommand(t, adopt+"--set trial=true", 2, refusal)
	wantCommand(t, "cluster invite n1 --config source.yaml --set trial=true", 0, "join n1.invitation\n")
	wantCommand(t, "cluster invite n2 --config source.yaml", 0, "")
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect --grant-access", 2, refusal)
	wantCommand(t, joinLine("n2.invitation", "one")+" --no-connect --grant-access --set trial=true", 2, refusal)
	if exists("new.yaml") || exists("one/glimpse.yaml") || !exists("n1.invitation") {
		t.Error("a refused command has changed files")
	}
}

func TestJoinReplacesOnlyTheExampleOfThePackage(t *testing.T) {
	example, err := os.ReadFile("../../packages/glimpse.yaml")
	testkit.Must(t, err)
	earlier, err := os.ReadFile("testdata/earlier-package.yaml")
	testkit.Must(t, err)
	prepareInviter(t, unreachableDatabase)
	defer func(former string) { packageExample = former }(packageExample)
	packageExample = "example.yaml"
	testkit.Must(t, errors.Join(os.WriteFile(packageExample, example, 0o644), os.Mkdir("one", 0o755)))
	wantCommand(t, "cluster invite n1 --config source.yaml", 0, "")
	testkit.Must(t, os.WriteFile("one/glimpse.yaml", slices.Concat(example, []byte("# changed\n")), 0o600))
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect", 2, "--force")
	for _, page := range []string{"docs/keys.md", "docs/configuration.md"} {
		text := strings.Replace(string(earlier), "docs/keys.md", page, 1)
		testkit.Must(t, os.WriteFile("earlier.yaml", []byte(text), 0o600))
		if !isPackageExample("earlier.yaml") {
			t.Errorf("the example of an earlier package, which names %s, counts as the operator's file", page)
		}
	}
	testkit.Must(t, os.WriteFile("one/glimpse.yaml", example, 0o600))
	wantCommand(t, joinLine("n1.invitation", "one")+" --no-connect", 0, "for the node n1")
}

func TestClusterInitNamesInvitationsAndItsFolder(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	_, all := runWithReport(t, "cluster init --label prod")
	if !strings.Contains(all, " in "+dir+".\n") || !strings.Contains(all, "Next, write an invitation") {
		t.Error(all)
	}
}
