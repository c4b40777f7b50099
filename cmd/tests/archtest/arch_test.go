package archtest

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// allowed lists the groups from the highest to the lowest, each with the packages that it may import. A group is a
// folder with all folders below it. A package may also import its own group, and those in everywhere. Names that
// end in /... include the folders below.
var allowed = []group{
	{"bench", "cmd/glimpse/client/... cmd/glimpse/hypervisor/..."},
	{"cmd", "..."}, // the main package, the packaging, the tests and the programs for developers
	{"cmd/glimpse/commands", "cmd/glimpse/... " + belowCommands},
	{"cmd/glimpse/setup", "cmd/glimpse/node/storage cmd/glimpse/config/... cmd/glimpse/client/... " + belowCommands},
	{"cmd/glimpse/node", "cmd/glimpse/ops/... cmd/glimpse/config/... " + belowCommands},
	{"cmd/glimpse/ops", "cmd/glimpse/config/... cmd/glimpse/client/imageapi " + belowCommands},
	{"cmd/glimpse/config", belowCommands},
	{"cmd/glimpse/hypervisor", "cmd/glimpse/client/... proxy/formats/... proxy/reports/hostreport registry"},
	{"cmd/glimpse/client", "proxy/images/importing/fetch proxy/formats/... proxy/sending/... " +
		"proxy/reports/hostreport registry backends/httpread"},

	{"proxy/api", "proxy/upstream proxy/images/... proxy/formats/... proxy/sending/... proxy/access/... " +
		"proxy/reports/... " + records + " backends/httpread"},
	{"proxy/services", "proxy/images/... " + records + " backends"},
	{"proxy/upstream", "proxy/images/... proxy/access/... proxy/reports/... registry backends/httpread"},
	{"proxy/images", "proxy/formats/... proxy/access/... proxy/reports/... " + records +
		" registry/delegate backends backends/httpread backends/mem"},
	{"proxy/sending", "proxy/reports/... backends/httpread"},
	{"proxy/access", "registry"},
	{"proxy/reports", records},
	{"proxy/formats", ""}, // the clients use these packages too

	{"registry/sqlstore", records},
	{"registry", ""},
	{"cluster", ""},
	{"cachestore", ""},
	{"backends", ""},
	{"registry/base", ""},
}

const (
	belowCommands = "proxy/... registry/... cluster/... cachestore/... backends/..."
	records       = "registry registry/metadef registry/periodic"
	// everywhere has the helpers, and the types of records and of cached data.
	everywhere = "registry/base/... registry/image cachestore/chunk cachestore/blake3"
)

type group struct{ folder, imports string }

// standard lists packages that may import no library.
var standard = []string{
	"registry/base/secret", "registry/base/pause", "registry/base/pemfile", "registry/base/configparser",
	"registry/image", "cachestore/chunk", "cachestore/evict", "cluster/ca",
	"proxy/access/policy", "proxy/api/jsonpatch", "proxy/api/view", "proxy/formats/inspect",
}

// connecting lists the packages below backends that may open connections.
var connecting = []string{"backends/httpread", "backends/backendtest"}

// libraries lists the libraries that the project has chosen for good.
var libraries = []string{
	"github.com/valyala/fasthttp", "github.com/dgraph-io/ristretto", "github.com/hashicorp/memberlist", "github.com/klauspost/compress",
	"github.com/aws/aws-sdk-go-v2", "github.com/ncw/swift", "github.com/go-sql-driver/mysql",
}

const module = "glimpse/"

type pkg struct {
	ImportPath string
	Doc        string
	Imports    []string
}

func matches(pattern, path string) bool {
	if below, ok := strings.CutSuffix(pattern, "..."); ok {
		return strings.HasPrefix(path+"/", below)
	}
	return pattern == path
}

// groupOf returns the most specific group of path, or the zero value.
func groupOf(path string) (best group) {
	for _, g := range allowed {
		if matches(g.folder+"/...", path) && len(g.folder) > len(best.folder) {
			best = g
		}
	}
	return best
}

// mayImport reports whether the package at path may import another package of the module.
func mayImport(path, other string) bool {
	g := groupOf(path)
	if strings.HasSuffix(path, "test") && matches("bench/...", other) { // fixtures for the tests of other packages
		return true
	}
	patterns := strings.Fields(g.imports)
	if g.folder != "registry/base" {
		patterns = append(patterns, strings.Fields(everywhere)...)
	}
	return groupOf(other) == g || slices.ContainsFunc(patterns, func(p string) bool { return matches(p, other) })
}

// broken returns the imports of p that break the rules.
func broken(p pkg) (found []string) {
	path := strings.TrimPrefix(p.ImportPath, module)
	if groupOf(path).folder == "" {
		found = append(found, path+" belongs to no group of the table allowed in cmd/tests/archtest/arch_test.go")
	}
	if p.Doc == "" {
		found = append(found, path+" has no package comment")
	}
	for _, imp := range p.Imports {
		own, isOwn := strings.CutPrefix(imp, module)
		switch {
		case isOwn && !mayImport(path, own):
			found = append(found, path+" may not import "+own+"; see allowed in cmd/tests/archtest/arch_test.go")
		case !isOwn && strings.Contains(strings.Split(imp, "/")[0], ".") && slices.Contains(standard, path):
			found = append(found, path+" imports "+imp+", but may import only the standard library")
		case imp == "github.com/valyala/fasthttp" && path != "proxy/api" && !strings.HasPrefix(path, "cmd/"):
			found = append(found, path+" imports fasthttp, which only proxy/api and cmd may use")
		case imp == "net" && strings.HasPrefix(path, "backends/") && !slices.Contains(connecting, path):
			found = append(found, path+" imports net: stores must connect through httpread.Guard")
		}
	}
	return found
}

func packages(t *testing.T) (all []pkg) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Doc,Imports", module+"...").Output()
	if err != nil {
		t.Fatal(err)
	}
	d := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

func TestImportsFollowRules(t *testing.T) {
	all := packages(t)
	if len(all) < 20 {
		t.Fatalf("only %d packages found", len(all))
	}
	for _, p := range all {
		for _, what := range broken(p) {
			t.Error(what)
		}
	}
}

// Go refuses only cycles between packages. A cycle between groups would leave a reader no place to begin.
func TestGroupsImportOnlyLowerGroups(t *testing.T) {
	level := func(path string) int { return slices.Index(allowed, groupOf(strings.TrimPrefix(path, module))) }
	for _, p := range packages(t) {
		for _, imp := range p.Imports {
			own, isOwn := strings.CutPrefix(imp, module)
			isShared := slices.ContainsFunc(strings.Fields(everywhere+" bench/..."), func(pattern string) bool {
				return matches(pattern, own)
			})
			if isOwn && !isShared && level(imp) < level(p.ImportPath) {
				t.Errorf("%s imports %s of a higher group", p.ImportPath, imp)
			}
		}
	}
}

func TestChosenLibrariesAreInUse(t *testing.T) {
	all := packages(t)
	for _, library := range libraries {
		if !slices.ContainsFunc(all, func(p pkg) bool {
			product := !strings.HasPrefix(p.ImportPath, module+"bench") && !strings.HasPrefix(p.ImportPath, module+"cmd/dev/servers")
			return product && slices.ContainsFunc(p.Imports, func(imp string) bool { return strings.HasPrefix(imp+"/", library+"/") })
		}) {
			t.Errorf("no package of the product imports %s", library)
		}
	}
}

// The check must be able to fail.
func TestBrokenRulesAreDetected(t *testing.T) {
	for name, p := range map[string]pkg{
		"upwards":         {"glimpse/registry", "x", []string{"glimpse/proxy/api"}},
		"into the wiring": {"glimpse/cmd/glimpse/ops/doctor", "x", []string{"glimpse/cmd/glimpse/node"}},
		"from a client":   {"glimpse/cmd/glimpse/client/pull", "x", []string{"glimpse/cmd/glimpse/node"}},
		"from a format":   {"glimpse/proxy/formats/rawdisk", "x", []string{"glimpse/proxy/images/origin"}},
		"sideways":        {"glimpse/cluster/routing", "x", []string{"glimpse/cachestore"}},
		"from the base":   {"glimpse/registry/base/dial", "x", []string{"glimpse/registry/image"}},
		"past the record": {"glimpse/proxy/images/origin", "x", []string{"glimpse/registry/sqlstore"}},
		"across planes":   {"glimpse/cachestore", "x", []string{"glimpse/registry"}},
		"a library":       {"glimpse/registry/image", "x", []string{"github.com/google/go-cmp/cmp"}},
		"fasthttp":        {"glimpse/proxy/images/operations", "x", []string{"github.com/valyala/fasthttp"}},
		"a connection":    {"glimpse/backends/s3", "x", []string{"net"}},
		"no comment":      {"glimpse/registry", "", nil},
		"unknown package": {"glimpse/utils", "x", nil},
	} {
		if len(broken(p)) != 1 {
			t.Errorf("%s: found %v", name, broken(p))
		}
	}
	if found := broken(pkg{"glimpse/proxy/api", "x", []string{"glimpse/registry/image", "github.com/valyala/fasthttp", "fmt"}}); len(found) > 0 {
		t.Errorf("an allowed import is refused: %v", found)
	}
}
