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
	"cmd/...":                   {"..."},
	"cmd/glimpse/ops/diagnosis": {"cmd/glimpse/config", "proxy/...", "cluster", "cachestore/disk", "registry/...", "backends/..."},
	"cmd/glimpse/ops/doctor": {
		"cmd/glimpse/ops/diagnosis", "cmd/glimpse/config", "cmd/glimpse/client/imageapi", "proxy/...", "cluster", "cluster/membership",
		"cmd/glimpse/config/datadir", "registry/...", "backends/...",
	},
	"cmd/glimpse/config/datadir":     {"cmd/glimpse/config", "registry/base/unixsocket", "cachestore/disk", "registry/base/vfs/...", "registry/base/pause"},
	"cmd/glimpse/ops/activity":       {"proxy/reports/history", "cluster", "registry", "registry/image", "registry/sqlstore"},
	"cmd/glimpse/node/listen":        {"registry/base/pemfile"},
	"cmd/glimpse/node/logoutput":     {"registry/base/pause"},
	"cmd/glimpse/node/memlimit":      {"cmd/glimpse/config"},
	"cmd/glimpse/config/policyfiles": {"cmd/glimpse/config", "registry/base/yamlfile", "proxy/access/policy", "registry/base/configparser"},
	"cmd/glimpse/ops/opsapi": {
		"cmd/glimpse/config", "cmd/glimpse/ops/diagnosis", "cmd/glimpse/ops/doctor", "cmd/glimpse/ops/status", "cmd/glimpse/config/datadir",
		"cmd/glimpse/ops/activity", "cluster/ca", "proxy/reports/history", "proxy/services/caching", "proxy/upstream", "cachestore/auditing", "registry", "registry/periodic", "registry/base/pemfile",
	},
	"cmd/glimpse/commands/imagenames": {"cmd/glimpse/client/imageapi", "registry/image", "registry/sqlstore"},
	"cmd/glimpse/commands/progress":   {},
	"cmd/glimpse/commands/storework": {
		"cmd/glimpse/ops/doctor", "cmd/glimpse/commands/imagenames", "cmd/glimpse/commands/progress",
		"cmd/glimpse/node/storage", "proxy/images/operations", "proxy/images/origin", "proxy/images/parallel", "registry/image", "registry/base/pause",
	},
	"cmd/glimpse/node/storage": {
		"cmd/glimpse/config", "cmd/glimpse/ops/diagnosis", "cmd/glimpse/ops/doctor", "cmd/glimpse/ops/status", "cmd/glimpse/config/datadir",
		"cmd/glimpse/ops/opsapi", "proxy/...", "cluster/ca", "cluster/placement", "cluster/transport", "cachestore", "cachestore/chunk",
		"registry/...", "backends/...",
	},
	"bench":                          {"bench/sim", "bench/testenv", "cachestore/blake3", "cmd/glimpse/client/..."},
	"bench/testenv":                  {"bench/testenv/faultfs"},
	"bench/testenv/faultfs":          {},
	"bench/testkit":                  {},
	"bench/testenv/browser":          {"bench/testenv"},
	"bench/sim":                      {},
	"proxy":                          {"proxy/images/holdback", "proxy/reports/hostreport", "proxy/sending/clientconn", "proxy/sending/clientwatch", "proxy/reports/history", "proxy/reports/tally", "proxy/sending/delivery", "proxy/sending/direct", "proxy/access/links", "proxy/sending/compression", "backends/httpread", "proxy/upstream", "proxy/reports/notifications", "proxy/images/importing", "proxy/images/operations", "proxy/access/quota", "proxy/images/origin", "proxy/access/identity", "proxy/access/policy", "proxy/api/metadefs", "proxy/api/imageschema", "proxy/api/view", "proxy/api/jsonpatch", "proxy/formats/rawdisk", "registry", "registry/image", "cachestore/chunk"},
	"proxy/reports/notifications":    {"registry", "registry/image", "registry/metadef", "registry/periodic"},
	"proxy/images/parallel":          {"registry/image", "backends"},
	"proxy/services/caching":         {"proxy/images/operations", "proxy/images/parallel", "registry", "registry/image", "registry/periodic", "registry/base/pause", "cachestore/chunk"},
	"proxy/services/auditing":        {"registry/periodic", "proxy/images/operations", "proxy/images/origin", "proxy/images/hashing", "registry", "registry/image", "registry/base/pause", "cachestore/chunk", "backends"},
	"proxy/images/twins":             {"proxy/images/origin", "registry", "registry/image", "backends"},
	"proxy/images/farstore":          {"proxy/images/twins", "proxy/images/origin", "registry", "registry/image", "cachestore/chunk", "backends"},
	"proxy/services/keeping":         {"proxy/images/origin", "registry", "registry/image", "registry/periodic"},
	"proxy/access/quota":             {"proxy/access/identity", "registry", "registry/image"},
	"proxy/services/consistency":     {"proxy/images/origin", "registry", "registry/image", "backends"},
	"proxy/images/operations":        {"proxy/images/parallel", "proxy/images/holdback", "proxy/images/twins", "proxy/images/origin", "proxy/formats/rawdisk", "proxy/access/quota", "proxy/images/hashing", "proxy/formats/inspect", "proxy/images/signature", "registry", "registry/image", "registry/periodic", "cachestore/chunk", "cachestore/blake3", "backends"},
	"proxy/images/importing/fetch":   {"registry/image", "backends/httpread"},
	"proxy/formats/unpack":           {"proxy/formats/inspect", "registry/image"},
	"proxy/images/importing/plugins": {"proxy/formats/unpack", "proxy/formats/inspect", "registry/image"},
	"proxy/images/importing/remote":  {"proxy/access/identity", "proxy/images/hashing", "proxy/images/importing/fetch", "registry/image", "backends/httpread"},
	"proxy/images/importing":         {"proxy/reports/history", "proxy/images/importing/plugins", "proxy/images/signature", "proxy/images/importing/remote", "proxy/images/operations", "proxy/images/origin", "proxy/access/quota", "registry", "registry/delegate", "registry/image", "registry/periodic", "backends"},
	"proxy/access/links":             {"registry/image"},
	"proxy/sending/clientconn":       {"proxy/sending/delivery", "registry/image"},
	"proxy/sending/delivery":         {},
	"proxy/sending/direct":           {"proxy/reports/tally", "registry/base/pause"},
	"proxy/images/holdback":          {"registry/image", "cachestore/chunk"},
	"proxy/reports/hostreport":       {},
	"proxy/reports/tally":            {},
	"proxy/sending/compression":      {"proxy/reports/tally", "cachestore/chunk", "cachestore/blake3", "backends/httpread", "registry/image"},
	"proxy/images/hashing/spool":     {"registry/base/vfs"},
	"proxy/images/hashing":           {"proxy/images/holdback", "proxy/images/origin", "proxy/images/hashing/spool", "registry", "registry/image", "cachestore/chunk", "cachestore/blake3", "backends"},
	"proxy/images/origin":            {"registry", "registry/image", "cachestore/chunk", "cachestore/blake3", "backends"},
	"proxy/images/origin/origintest": {"cachestore/chunk", "registry", "registry/image", "backends", "backends/mem"},
	"proxy/api/modeltest":            {},
	"proxy/formats/holes":            {},
	"proxy/formats/rawdisk":          {"proxy/formats/holes", "proxy/formats/inspect", "registry/image", "cachestore/chunk", "cachestore/blake3"},
	"proxy/formats/inspect":          {},
	"proxy/access/identity":          {"registry/image"},
	"proxy/upstream":                 {"proxy/images/holdback", "proxy/reports/history", "proxy/access/identity", "proxy/images/hashing", "proxy/images/origin", "registry", "registry/image", "cachestore/chunk", "cachestore/blake3", "registry/base/vfs", "backends/httpread"},
	"proxy/images/signature":         {"proxy/access/identity", "registry/image"},
	"proxy/api/view":                 {"registry/image"},
	"proxy/access/policy":            {},
	"proxy/api/jsonpatch":            {},
	"proxy/api/imageschema":          {"proxy/api/view", "registry/image"},
	"proxy/api/metadefs":             {"proxy/access/policy", "registry", "registry/image", "registry/metadef"},
	"registry":                       {"registry/image", "registry/metadef"},
	"registry/metadef":               {"registry/image"},
	"registry/image":                 {"registry/base/secret"},
	"registry/base/secret":           {},
	"registry/base/meter":            {},
	"proxy/sending/clientwatch":      {"proxy/reports/history"},
	"proxy/reports/history":          {"registry/base/vfs", "registry/base/secret"},
	"registry/base/advice":           {},
	"registry/base/ask":              {},
	"registry/base/dial":             {},
	"registry/base/loopback":         {},
	"registry/base/pause":            {},
	"registry/base/pemfile":          {},
	"registry/base/configparser":     {},
	"registry/offline":               {"registry", "registry/image", "registry/base/vfs"},
	"registry/delegate/...":          {"registry", "registry/image", "registry/delegate"},
	"registry/periodic":              {"registry"},
	"registry/base/settings":         {},
	"registry/sqlstore/...":          {"registry", "registry/image", "registry/metadef", "registry/sqlstore/..."},
	"registry/sqlstore/sqltest":      {"registry", "registry/image", "registry/sqlstore/...", "bench/testkit"},
	"cachestore":                     {"cachestore/chunk", "cachestore/blake3", "cachestore/evict", "registry/base/vfs", "cachestore/disk"},
	"cachestore/disk":                {"cachestore/chunk", "cachestore/blake3", "cachestore/evict", "registry/base/vfs"},
	"cachestore/auditing":            {"cachestore/chunk"},
	"cachestore/blake3":              {},
	"cachestore/chunk":               {},
	"cachestore/evict":               {"cachestore/chunk"},
	"registry/base/lossy":            {},
	"registry/base/vfs":              {"registry/base/vfs/direct"},
	"registry/base/vfs/direct":       {},
	"registry/base/vfs/faultfs":      {"registry/base/vfs"},
	"registry/base/vfs/gate":         {},
	"registry/base/vfs/memfs":        {"registry/base/vfs"},
	"cluster":                        {"cachestore/chunk", "cluster/placement"},
	"cluster/placement":              {"cachestore/chunk"},
	"cluster/...":                    {"cachestore/chunk", "cluster", "cluster/placement"},
	"cluster/ca":                     {},
	"cluster/transport":              {"cachestore/chunk", "cluster", "cluster/placement", "cluster/ca"},
	"cluster/rebalancing":            {"cachestore/chunk", "cluster", "cluster/placement", "cluster/transport"},
	"cluster/edge":                   {"cluster", "cluster/placement", "cluster/transport"},
	"cluster/clustertest":            {"cachestore/chunk", "cluster", "cluster/placement", "cluster/transport"},
	"backends":                       {"cachestore/chunk", "registry/base/secret"},
	"backends/backendtest":           {"backends", "backends/httpread", "cachestore/chunk", "bench/testkit"},
	"backends/open":                  {"backends/..."},
	"backends/driver":                {"backends", "registry/image"},
	"backends/file":                  {"backends", "backends/driver", "cachestore/chunk", "registry/base/vfs", "registry/base/vfs/direct"},
	"backends/...":                   {"backends", "backends/driver", "backends/httpread", "cachestore/chunk"},

	// No part of sqlstore imports sqlstore.
	"registry/sqlstore/internal/engine":   {"registry", "registry/image"},
	"registry/sqlstore/internal/schema":   {"registry", "registry/image", "registry/sqlstore/internal/engine"},
	"registry/sqlstore/internal/backup":   {"registry", "registry/image", "registry/sqlstore/internal/engine", "registry/sqlstore/internal/schema"},
	"registry/sqlstore/internal/search":   {"registry", "registry/image", "registry/sqlstore/internal/engine", "registry/sqlstore/internal/schema"},
	"registry/sqlstore/internal/metadefs": {"registry", "registry/image", "registry/metadef", "registry/sqlstore/internal/engine"},
	"registry/sqlstore/internal/dbtest":   {"registry", "registry/image", "registry/sqlstore/internal/engine", "registry/sqlstore/internal/schema", "bench/testenv", "bench/testkit"},
}

// fileFormats lists the lowest layer of proxy. Clients use it too, so it imports nothing from the other layers.
var fileFormats = []string{"proxy/formats/inspect", "proxy/formats/unpack", "proxy/formats/rawdisk", "proxy/formats/holes"}

// everywhere lists the packages that every package may import.
var everywhere = []string{"registry/base/advice", "registry/base/ask", "registry/base/dial", "registry/base/loopback", "registry/base/meter", "registry/base/pause", "registry/base/pemfile", "registry/base/configparser", "registry/base/lossy", "registry/base/settings", "registry/base/vfs/gate"}

// standard lists packages that may import only the standard library.
var standard = []string{"registry/base/secret", "registry/base/pause", "registry/base/pemfile", "registry/base/configparser", "registry/image", "cachestore/chunk", "cachestore/evict", "cluster/ca", "proxy/access/policy", "proxy/api/jsonpatch", "proxy/formats/inspect", "proxy/api/view"}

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
		"into the wiring": {"glimpse/cmd/glimpse/ops/doctor", "x", []string{"glimpse/cmd/glimpse/node"}},
		"from a client":   {"glimpse/cmd/glimpse/client/pull", "x", []string{"glimpse/cmd/glimpse/node"}},
		"from a format":   {"glimpse/proxy/formats/rawdisk", "x", []string{"glimpse/proxy/images/origin"}},
		"sideways":        {"glimpse/backends/file", "x", []string{"glimpse/backends/mem"}},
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
	if found := broken(pkg{"glimpse/proxy", "x", []string{"glimpse/registry/image", "github.com/valyala/fasthttp", "fmt"}}); len(found) > 0 {
		t.Errorf("an allowed import is refused: %v", found)
	}
}
