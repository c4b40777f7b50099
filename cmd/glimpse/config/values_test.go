package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"glimpse/backends/driver"
	"glimpse/backends/open"
	"glimpse/backends/s3"
	"glimpse/bench/testkit"
	"glimpse/registry/base/settings"

	"go.yaml.in/yaml/v3"
)

// goTypes matches words of Go that an operator does not know.
var goTypes = regexp.MustCompile(`!!|unmarshal|\b(int|int64|bool|string|float64|map|struct|netip|config|open|time)\.?(\b[A-Z]|\[|$)|into |in type |ParsePrefix|%!`)

// loadErrors sets a value in a file and then in a --set flag. It returns the errors of both.
func loadErrors(t *testing.T, path, value string) []string {
	t.Helper()
	text := strings.ReplaceAll(path, ".", ": {") + ": " + value + strings.Repeat("}", strings.Count(path, ".")) + "\n"
	if key, ok := strings.CutPrefix(path, "stores.main."); ok && key != "type" {
		text = "stores: {main: {type: file, path: images, " + key + ": " + value + "}}\n"
	}
	var errs []string
	if _, err := Load(writeFile(t, text), nil, nil); err != nil {
		errs = append(errs, err.Error())
	}
	if _, err := Load("", nil, []string{path + "=" + value}); err != nil {
		errs = append(errs, err.Error())
	}
	return errs
}

// outside returns values outside the declared limits of a key.
func outside(k settings.Key) (values []string) {
	form := "%s"
	limit := func(tag string, change int64) {
		v := settings.Key{Value: reflect.New(k.Value.Type()).Elem()}
		if k.Value.Kind() == reflect.Slice {
			form, v.Value = "[%s]", reflect.New(k.Value.Type().Elem()).Elem()
		}
		text := k.Tag.Get(tag)
		if text == "" || v.Decode(&yaml.Node{Kind: yaml.ScalarNode, Value: text}) != nil {
			return
		}
		switch {
		case v.Value.Type() == reflect.TypeFor[time.Duration]():
			text = time.Duration(v.Value.Int() + change).String()
		case v.Value.CanInt():
			text = strconv.FormatInt(v.Value.Int()+change, 10)
		default:
			text = Percent(v.Value.Float() + float64(change)/1e4).String()
		}
		values = append(values, fmt.Sprintf(form, text))
	}
	limit("min", -1)
	limit("max", 1)
	if k.Tag.Get("oneof")+k.Tag.Get("is") != "" && k.Tag.Get("is") != "file" && k.Tag.Get("is") != "data" {
		if k.Value.Kind() == reflect.Slice {
			form = "[%s]"
		}
		values = append(values, fmt.Sprintf(form, "ftp://unknown"))
	}
	return values
}

func TestInvalidValuesAreRejected(t *testing.T) {
	all, types := map[string][]string{}, map[reflect.Type]bool{}
	for _, k := range settings.Keys(&Config{}) {
		all[k.Path] = outside(k)
		if kind := k.Value.Type(); kind.Kind() != reflect.String && k.Path != "stores" && !types[kind] {
			all[k.Path], types[kind] = append(all[k.Path], "[[]]"), true
		}
	}
	for path, values := range map[string][]string{
		"node.weight":                {"-1", "heavy", "1.5", "0%", "-5%", "NaN%", "99999%"},
		"listen.api":                 {"127.0.0.1", "127.0.0.1:99999", "127.0.0.1:", "127.0.0.1:9294", "localhost:9294"},
		"listen.ops":                 {"127.0.0.1", "127.0.0.1:9292"},
		"listen.monitoring":          {"127.0.0.1", "0.0.0.0:9294"},
		"limits.min_rate":            {"-1KiB", "fast", "1TiB", "NaN"},
		"tracing.endpoint":           {"collector:4318", "grpc://collector:4317", "http://user:password@collector:4318"},
		"tracing.sampling_ratio":     {"-1%", "101%", "0.5"},
		"auth.trusted_headers.from":  {"[10.0.0.1/99]", "10.0.0.0/8/8", "[localhost]"},
		"registry.url":               {"postgres://h/d", "https://user:secret@images", "https://images/v2", "https://"},
		"cache.disk.size":            {"-1GiB", "1KiB", "big"},
		"cache.disk.min_free":        {"-5%", "NaN%", "100%", "0.05", "120%"},
		"cache.disk.high_mark":       {"0%", "101%", "0.95", "50%"},
		"cache.disk.low_mark":        {"0%", "99.99%", "-5%"},
		"cache.memory.size":          {"0", "-1", "1MiB", "NaN"},
		"cache.warm":                 {"all", "[{}]", "[{visibility: open}]", "[{tag: a, colour: red}]", "[{property: a}]"},
		"cluster.hedge_budget":       {"-5%", "NaN%", "0.05"},
		"cluster.join":               {"[10.0.0.1]", "[dns:nodes]"},
		"api.image_size_cap":         {"0", "-1"},
		"api.disk_formats":           {"[]", "[raw, raw]", "[raw, '']"},
		"api.container_formats":      {"[]", "{}"},
		"notifications.audit.driver": {"messagingv2"},
		"stores.main.weight":         {"-1", "heavy"},
		"stores.main.retries":        {"-1", "[]"},
		"stores.main.max_streams":    {"-1"},
		"stores.main.timeout":        {"-1s", "30", "9000h"},
		"stores.main.rate_limit":     {"-1", "fast"},
		"stores.main.file_perm":      {"rw", "0999"},
		"stores.main.shared":         {"perhaps"},
		"stores.main.cache":          {"sometimes"},
		"stores.main.colour":         {"red"},
		"stores.main.type":           {"floppy"},
	} {
		all[path] = append(all[path], values...)
	}
	for path, values := range all {
		for _, value := range values {
			errs := loadErrors(t, path, value)
			if len(errs) < 2 {
				t.Errorf("%s=%s is accepted by the file or by --set; errors: %q", path, value, errs)
			}
			name := path[strings.LastIndex(path, ".")+1:]
			for _, err := range errs {
				if !strings.Contains(err, name) && !strings.Contains(err, "listen.") || goTypes.MatchString(err) {
					t.Errorf("%s=%s: the error does not name the key, or contains a Go type: %s", path, value, err)
				}
			}
		}
	}
}

func TestQuotaOfMinusOneMeansNoLimit(t *testing.T) {
	if _, err := Load("", nil, []string{"api.image_tag_quota=-1", "api.image_member_quota=0"}); err != nil {
		t.Error(err)
	}
}

func TestAllFileErrorsAreReportedWithLines(t *testing.T) {
	_, err := Load(writeFile(t, `cache:
  memory: {size: lots}
  colour: red
limits:
  max_connections: many
  max_connections: 5
log: [info]
stores:
  main: {type: file, path: a, type: s3}
  other: text
`), nil, nil)
	for _, want := range []string{
		`line 2: cache.memory.size: "lots" is not a size`, "line 3: cache.colour: not a known key",
		"line 5: limits.max_connections: it must be a whole number", "line 6: limits.max_connections: the key is already set in line 5",
		"line 7: log: it must be a section",
		"line 9: stores.main.type: the key is already set in line 9", "line 10: stores.other: it must be a section",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestReadOnlyDefaultStoreIsRejected(t *testing.T) {
	for name, c := range map[string]struct {
		sets []string
		want string
	}{
		"one read-only store":         {[]string{"stores.main.read_only=true"}, "read-only"},
		"HTTP store":                  {[]string{"stores.web.type=http", "default_store=web"}, "read-only"},
		"none, with a writable store": {[]string{"default_store="}, "stores.main"},
		"none, with read-only stores": {[]string{"stores.main.read_only=true", "default_store="}, ""},
	} {
		_, err := Load("", nil, c.sets)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), "default_store") || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got error %v, want %q", name, err, c.want)
		}
	}
}

func TestInvalidServiceLimitsAreRejected(t *testing.T) {
	for set, want := range map[string]string{
		"auditer.bytes_per_second=5MiB":            "the services are auditor, cache-queue",
		"cache-reports.bytes_per_second=5MiB":      "has no limits",
		"reaper.bytes_per_second=5MiB":             "moves no data; use requests_per_second",
		"auditor.bits_per_second=5MiB":             "use bytes_per_second or requests_per_second",
		"auditor.bytes_per_second=fast":            "a size such as",
		"auditor.requests_per_second=-1":           "not between 0 and",
		"auditor.requests_per_second=1.5":          "a whole number",
		"auditor.requests_per_second=100000000000": "not between 0 and",
	} {
		path, value, _ := strings.Cut("services."+set, "=")
		errs := loadErrors(t, path, value)
		if len(errs) != 2 || !strings.Contains(errs[0], want) || !strings.Contains(errs[1], want) {
			t.Errorf("%s: %q lacks %q", set, errs, want)
		}
	}
	if _, err := Load(writeFile(t, ""), nil, []string{"services={auditor: {}}"}); err == nil || !strings.Contains(err.Error(), "services.auditor.bytes_per_second") {
		t.Errorf("the whole section on the command line: %v", err)
	}
}

func TestServiceLimitsAreRead(t *testing.T) {
	c, err := Load(writeFile(t, "services: {auditor: {bytes_per_second: 5MiB}, purger: {requests_per_second: 7}}\n"),
		[]string{"GLIMPSE_SERVICES_CACHE_QUEUE_BYTES_PER_SECOND=1MiB"}, []string{"services.auditor.requests_per_second=9"})
	if err != nil {
		t.Fatal(err)
	}
	l := c.Services.Limits()
	if l["auditor"] != (DataService{5 << 20, 9}) || l["purger"].RequestsPerSecond != 7 || l["cache-queue"].BytesPerSecond != 1<<20 {
		t.Errorf("%+v", l)
	}
	if CheckServiceLimits("auditor", true, true) != nil || CheckServiceLimits("reaper", true, false) == nil || CheckServiceLimits("auditor", false, false) == nil {
		t.Error("the wrong limits are accepted")
	}
}

func TestStoreSecretsAreTakenAsWritten(t *testing.T) {
	for value, want := range map[string]string{"!x": "!x", "a #b": "a #b", "a: b: c": "a: b: c", "[a": "[a", "'0123'": "0123", "": "", "%a": "%a"} {
		c := Default()
		if err := c.applySet("stores.s.secret_key=" + value); err != nil || c.Stores["s"]["secret_key"] != want {
			t.Errorf("%q: %v %v", value, c.Stores["s"]["secret_key"], err)
		}
	}
}

// A node that ignored these keys would allow imports that the operator has turned off, or would not find its Swift.
func TestRemovedKeysAreNamed(t *testing.T) {
	for key, file := range map[string]string{
		"api.enabled_import_methods": "api: {enabled_import_methods: []}",
		"auth_address":               "stores: {main: {type: swift, auth_address: 'http://k/v3', user: 'p:u', key: k}}",
	} {
		_, err := Load(writeFile(t, file), nil, nil)
		if err == nil || !strings.Contains(err.Error(), key+": not a known key") {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestValuesOfArgumentsAreHidden(t *testing.T) {
	got := HideValues([]string{"glimpse", "serve", "--set", "stores.s.secret_key=a=b", "--set=auth.keystone.password=a\nb", "--config=x", "plain"})
	if want := []string{"glimpse", "serve", "--set", "stores.s.secret_key=***", "--set=auth.keystone.password=***", "--config=***", "plain"}; !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	if _, err := Load("", nil, []string{"secret"}); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("the error contains the argument: %v", err)
	}
}

// Helm and Ansible read YAML 1.1, so the node gets on and off as booleans.
func TestSwitchesAcceptBothForms(t *testing.T) {
	for text, word := range map[string]string{"off": "off", "false": "off", "on": "on", "true": "on", "auto": "auto"} {
		file := writeFile(t, "stores: {main: {type: s3, endpoint: 'http://s3', bucket: b, access_key: a, secret_key: s, "+
			"cache: "+text+"}}\ncache: {share: false}")
		c, err := Load(file, []string{"GLIMPSE_STORES_MAIN_CONDITIONAL_WRITES=" + text}, nil)
		testkit.Must(t, err)
		st, err := open.Decode("main", c.Stores["main"], driver.Dirs{})
		testkit.Must(t, err)
		if writes := st.Driver.(*s3.Driver).ConditionalWrites; st.Cache != word || writes != word || c.Cache.Share != "off" {
			t.Errorf("%s: got %q, %q and %q", text, st.Cache, writes, c.Cache.Share)
		}
	}
	c, err := Load("", nil, []string{"cache.share=false", "node.name=false"})
	if err != nil || c.Cache.Share != "off" || c.Node.Name != "false" {
		t.Errorf("flags: got %q and %q: %v", c.Cache.Share, c.Node.Name, err)
	}
	if errs := loadErrors(t, "cache.share", "true"); len(errs) != 2 {
		t.Errorf("a key without the value on: %q", errs)
	}
}
