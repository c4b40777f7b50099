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

// allowed lists the packages of this module that each package may import. An entry that ends
// in /... applies to all packages below it.
var allowed = map[string][]string{
	"cmd/...":               {"..."},
	"cmd/glimpse/diagnosis": {"cmd/glimpse/config", "proxy/...", "cluster", "cachestore/disk", "registry/...", "backends/..."},
	"cmd/glimpse/doctor": {
		"cmd/glimpse/diagnosis", "cmd/glimpse/config", "cmd/glimpse/client/imageapi", "proxy/...", "cluster", "cluster/membership",
		"cmd/glimpse/internal/datadir", "registry/...", "backends/...",
	},
	"cmd/glimpse/internal/datadir":     {"cmd/glimpse/config", "cmd/glimpse/unixsocket", "cachestore/disk", "cachestore/vfs/...", "registry/pause"},
	"cmd/glimpse/internal/activity":    {"proxy/history", "cluster", "registry", "registry/image", "registry/sqlstore"},
	"cmd/glimpse/internal/listen":      {"registry/pemfile"},
	"cmd/glimpse/internal/logoutput":   {"registry/pause"},
	"cmd/glimpse/internal/memlimit":    {"cmd/glimpse/config"},
	"cmd/glimpse/internal/policyfiles": {"cmd/glimpse/config", "cmd/glimpse/yamlfile", "proxy/policy", "registry/configparser"},
	"cmd/glimpse/internal/opsapi": {
		"cmd/glimpse/config", "cmd/glimpse/diagnosis", "cmd/glimpse/doctor", "cmd/glimpse/status", "cmd/glimpse/internal/datadir",
		"cmd/glimpse/internal/activity", "cluster/ca", "proxy/history", "proxy/caching", "proxy/upstream", "cachestore/auditing", "registry", "registry/periodic", "registry/pemfile",
	},
	"cmd/glimpse/internal/imagenames": {"cmd/glimpse/client/imageapi", "registry/image", "registry/sqlstore"},
	"cmd/glimpse/internal/progress":   {},
	"cmd/glimpse/internal/storework": {
		"cmd/glimpse/doctor", "cmd/glimpse/internal/imagenames", "cmd/glimpse/internal/progress",
		"cmd/glimpse/internal/storage", "proxy/operations", "proxy/origin", "proxy/parallel", "registry/image", "registry/pause",
	},
	"cmd/glimpse/internal/storage": {
		"cmd/glimpse/config", "cmd/glimpse/diagnosis", "cmd/glimpse/doctor", "cmd/glimpse/status", "cmd/glimpse/internal/datadir",
		"cmd/glimpse/internal/opsapi", "proxy/...", "cluster/ca", "cluster/placement", "cluster/transport", "cachestore", "cachestore/chunk",
		"registry/...", "backends/...",
	},
	"bench":                     {"bench/sim", "bench/testenv", "cachestore/blake3", "cmd/glimpse/client/..."},
	"bench/testenv":             {"bench/testenv/faultfs"},
	"bench/testenv/faultfs":     {},
	"bench/testkit":             {},
	"bench/testenv/browser":     {"bench/testenv"},
	"bench/sim":                 {},
	"proxy":                     {"proxy/holdback", "proxy/hostreport", "proxy/clientconn", "proxy/clientwatch", "proxy/history", "proxy/tally", "proxy/delivery", "proxy/direct", "proxy/links", "proxy/compression", "backends/httpread", "proxy/upstream", "proxy/notifications", "proxy/importing", "proxy/operations", "proxy/quota", "proxy/origin", "proxy/identity", "proxy/policy", "proxy/metadefs", "proxy/imageschema", "proxy/view", "proxy/jsonpatch", "proxy/rawdisk", "registry", "registry/image", "cachestore/chunk"},
	"proxy/notifications":       {"registry", "registry/image", "registry/metadef", "registry/periodic"},
	"proxy/parallel":            {"registry/image", "backends"},
	"proxy/caching":             {"proxy/operations", "proxy/parallel", "registry", "registry/image", "registry/periodic", "registry/pause", "cachestore/chunk"},
	"proxy/auditing":            {"registry/periodic", "proxy/operations", "proxy/origin", "proxy/hashing", "registry", "registry/image", "registry/pause", "cachestore/chunk", "backends"},
	"proxy/twins":               {"proxy/origin", "registry", "registry/image", "backends"},
	"proxy/farstore":            {"proxy/twins", "proxy/origin", "registry", "registry/image", "cachestore/chunk", "backends"},
	"proxy/keeping":             {"proxy/origin", "registry", "registry/image", "registry/periodic"},
	"proxy/quota":               {"proxy/identity", "registry", "registry/image"},
	"proxy/consistency":         {"proxy/origin", "registry", "registry/image", "backends"},
	"proxy/operations":          {"proxy/parallel", "proxy/holdback", "proxy/twins", "proxy/origin", "proxy/rawdisk", "proxy/quota", "proxy/hashing", "proxy/operations/inspect", "proxy/signature", "registry", "registry/image", "registry/periodic", "cachestore/chunk", "cachestore/blake3", "backends"},
	"proxy/importing/fetch":     {"registry/image", "backends/httpread"},
	"proxy/importing/unpack":    {"proxy/operations/inspect", "registry/image"},
	"proxy/importing/plugins":   {"proxy/importing/unpack", "proxy/operations/inspect", "registry/image"},
	"proxy/importing/remote":    {"proxy/identity", "proxy/hashing", "proxy/importing/fetch", "registry/image", "backends/httpread"},
	"proxy/importing":           {"proxy/history", "proxy/importing/plugins", "proxy/signature", "proxy/importing/remote", "proxy/operations", "proxy/origin", "proxy/quota", "registry", "registry/delegate", "registry/image", "registry/periodic", "backends"},
	"proxy/links":               {"registry/image"},
	"proxy/clientconn":          {"proxy/delivery", "registry/image"},
	"proxy/delivery":            {},
	"proxy/direct":              {"proxy/tally", "registry/pause"},
	"proxy/holdback":            {"registry/image", "cachestore/chunk"},
	"proxy/hostreport":          {},
	"proxy/tally":               {},
	"proxy/compression":         {"proxy/tally", "cachestore/chunk", "cachestore/blake3", "backends/httpread", "registry/image"},
	"proxy/spool":               {"cachestore/vfs"},
	"proxy/hashing":             {"proxy/holdback", "proxy/origin", "proxy/spool", "registry", "registry/image", "cachestore/chunk", "cachestore/blake3", "backends"},
	"proxy/origin":              {"registry", "registry/image", "cachestore/chunk", "cachestore/blake3", "backends"},
	"proxy/origin/origintest":   {"cachestore/chunk", "registry", "registry/image", "backends", "backends/mem"},
	"proxy/modeltest":           {},
	"proxy/rawdisk/holes":       {},
	"proxy/rawdisk":             {"proxy/rawdisk/holes", "proxy/operations/inspect", "registry/image", "cachestore/chunk", "cachestore/blake3"},
	"proxy/operations/inspect":  {},
	"proxy/identity":            {"registry/image"},
	"proxy/upstream":            {"proxy/holdback", "proxy/history", "proxy/identity", "proxy/hashing", "proxy/origin", "registry", "registry/image", "cachestore/chunk", "cachestore/blake3", "cachestore/vfs", "backends/httpread"},
	"proxy/signature":           {"proxy/identity", "registry/image"},
	"proxy/view":                {"registry/image"},
	"proxy/policy":              {},
	"proxy/jsonpatch":           {},
	"proxy/imageschema":         {"proxy/view", "registry/image"},
	"proxy/metadefs":            {"proxy/policy", "registry", "registry/image", "registry/metadef"},
	"registry":                  {"registry/image", "registry/metadef"},
	"registry/metadef":          {"registry/image"},
	"registry/image":            {"registry/secret"},
	"registry/secret":           {},
	"registry/meter":            {},
	"proxy/clientwatch":         {"proxy/history"},
	"proxy/history":             {"cachestore/vfs", "registry/secret"},
	"registry/advice":           {},
	"registry/ask":              {},
	"registry/dial":             {},
	"registry/loopback":         {},
	"registry/pause":            {},
	"registry/pemfile":          {},
	"registry/configparser":     {},
	"registry/offline":          {"registry", "registry/image", "cachestore/vfs"},
	"registry/delegate/...":     {"registry", "registry/image", "registry/delegate"},
	"registry/periodic":         {"registry"},
	"registry/settings":         {},
	"registry/sqlstore/...":     {"registry", "registry/image", "registry/metadef", "registry/sqlstore/..."},
	"registry/sqlstore/sqltest": {"registry", "registry/image", "registry/sqlstore/...", "bench/testkit"},
	"cachestore":                {"cachestore/chunk", "cachestore/blake3", "cachestore/evict", "cachestore/vfs", "cachestore/disk"},
	"cachestore/disk":           {"cachestore/chunk", "cachestore/blake3", "cachestore/evict", "cachestore/vfs"},
	"cachestore/auditing":       {"cachestore/chunk"},
	"cachestore/blake3":         {},
	"cachestore/chunk":          {},
	"cachestore/evict":          {"cachestore/chunk"},
	"cachestore/lossy":          {},
	"cachestore/vfs":            {"cachestore/vfs/direct"},
	"cachestore/vfs/direct":     {},
	"cachestore/vfs/faultfs":    {"cachestore/vfs"},
	"cachestore/vfs/gate":       {},
	"cachestore/vfs/memfs":      {"cachestore/vfs"},
	"cluster":                   {"cachestore/chunk", "cluster/placement"},
	"cluster/placement":         {"cachestore/chunk"},
	"cluster/...":               {"cachestore/chunk", "cluster", "cluster/placement"},
	"cluster/ca":                {},
	"cluster/transport":         {"cachestore/chunk", "cluster", "cluster/placement", "cluster/ca"},
	"cluster/rebalancing":       {"cachestore/chunk", "cluster", "cluster/placement", "cluster/transport"},
	"cluster/edge":              {"cluster", "cluster/placement", "cluster/transport"},
	"cluster/clustertest":       {"cachestore/chunk", "cluster", "cluster/placement", "cluster/transport"},
	"backends":                  {"cachestore/chunk", "registry/secret"},
	"backends/backendtest":      {"backends", "backends/httpread", "cachestore/chunk", "bench/testkit"},
	"backends/open":             {"backends/..."},
	"backends/driver":           {"backends", "registry/image"},
	"backends/file":             {"backends", "backends/driver", "cachestore/chunk", "cachestore/vfs", "cachestore/vfs/direct"},
	"backends/...":              {"backends", "backends/driver", "backends/httpread", "cachestore/chunk"},

	// No part of sqlstore imports sqlstore.
	"registry/sqlstore/internal/engine":   {"registry", "registry/image"},
	"registry/sqlstore/internal/schema":   {"registry", "registry/image", "registry/sqlstore/internal/engine"},
	"registry/sqlstore/internal/backup":   {"registry", "registry/image", "registry/sqlstore/internal/engine", "registry/sqlstore/internal/schema"},
	"registry/sqlstore/internal/search":   {"registry", "registry/image", "registry/sqlstore/internal/engine", "registry/sqlstore/internal/schema"},
	"registry/sqlstore/internal/metadefs": {"registry", "registry/image", "registry/metadef", "registry/sqlstore/internal/engine"},
	"registry/sqlstore/internal/dbtest":   {"registry", "registry/image", "registry/sqlstore/internal/engine", "registry/sqlstore/internal/schema", "bench/testenv", "bench/testkit"},
}

// fileFormats lists the lowest layer of proxy. Clients use it too, so it imports nothing from the other layers.
var fileFormats = []string{"proxy/operations/inspect", "proxy/importing/unpack", "proxy/rawdisk", "proxy/rawdisk/holes"}

// everywhere lists the packages that every package may import.
var everywhere = []string{"registry/advice", "registry/ask", "registry/dial", "registry/loopback", "registry/meter", "registry/pause", "registry/pemfile", "registry/configparser", "cachestore/lossy", "registry/settings", "cachestore/vfs/gate"}

// standard lists packages that may import only the standard library.
var standard = []string{"registry/secret", "registry/pause", "registry/pemfile", "registry/configparser", "registry/image", "cachestore/chunk", "cachestore/evict", "cluster/ca", "proxy/policy", "proxy/jsonpatch", "proxy/operations/inspect", "proxy/view"}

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

// rule returns the most specific entry for path.
func rule(path string) ([]string, bool) {
	best := ""
	for pattern := range allowed {
		if matches(pattern, path) && (best == "" || !strings.HasSuffix(pattern, "...") || strings.HasSuffix(best, "...") && len(pattern) > len(best)) {
			best = pattern
		}
	}
	return allowed[best], best != ""
}

// broken returns the imports of p that break the rules.
func broken(p pkg) (found []string) {
	path := strings.TrimPrefix(p.ImportPath, module)
	rules, known := rule(path)
	if !known {
		found = append(found, path+" has no entry in the table allowed in cmd/tests/archtest/arch_test.go")
	}
	if p.Doc == "" {
		found = append(found, path+" has no package comment")
	}
	for _, imp := range p.Imports {
		own, isOwn := strings.CutPrefix(imp, module)
		switch {
		case slices.Contains(everywhere, own):
		case own == "cmd/glimpse/node" && path != "cmd/glimpse":
			found = append(found, path+" imports "+own+", which only the command line may do. Move the shared code out of node")
		case slices.Contains(fileFormats, path) && matches("proxy/...", own) && !slices.Contains(fileFormats, own):
			found = append(found, path+" is a file format, and may not import "+own)
		case isOwn && !slices.ContainsFunc(rules, func(r string) bool { return matches(r, own) }):
			found = append(found, path+" may not import "+own+". If it should, add the import to the table allowed in cmd/tests/archtest/arch_test.go")
		case !isOwn && strings.Contains(strings.Split(imp, "/")[0], ".") && slices.Contains(standard, path):
			found = append(found, path+" imports "+imp+", but may import only the standard library")
		case imp == "github.com/valyala/fasthttp" && path != "proxy" && !strings.HasPrefix(path, "cmd/"):
			found = append(found, path+" imports fasthttp, which only proxy and cmd may use")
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
		"upwards":         {"glimpse/registry", "x", []string{"glimpse/proxy"}},
		"into the wiring": {"glimpse/cmd/glimpse/doctor", "x", []string{"glimpse/cmd/glimpse/node"}},
		"from a client":   {"glimpse/cmd/glimpse/client/pull", "x", []string{"glimpse/cmd/glimpse/node"}},
		"from a format":   {"glimpse/proxy/rawdisk", "x", []string{"glimpse/proxy/origin"}},
		"sideways":        {"glimpse/backends/file", "x", []string{"glimpse/backends/mem"}},
		"across planes":   {"glimpse/cachestore", "x", []string{"glimpse/registry"}},
		"a library":       {"glimpse/registry/image", "x", []string{"github.com/google/go-cmp/cmp"}},
		"fasthttp":        {"glimpse/proxy/operations", "x", []string{"github.com/valyala/fasthttp"}},
		"a connection":    {"glimpse/backends/s3", "x", []string{"net"}},
		"no comment":      {"glimpse/registry", "", nil},
		"unknown package": {"glimpse/utils", "x", nil},
	} {
		if len(broken(p)) != 1 {
			t.Errorf("%s: found %v", name, broken(p))
		}
	}
	if found := broken(pkg{"glimpse/proxy", "x", []string{"glimpse/registry/image", "github.com/valyala/fasthttp", "fmt"}}); len(found) > 0 {
		t.Errorf("an allowed import is refused: %v", found)
	}
}
