package adopt

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/base/osloconfig"
)

// convertFiles converts files. It returns the result and the text of the new configuration.
func convertFiles(t *testing.T, files ...string) (*Result, string) {
	t.Helper()
	s, err := Read(files, nil, nil)
	testkit.Must(t, err)
	r, err := Convert(s, nil)
	testkit.Must(t, err)
	text, err := r.YAML()
	testkit.Must(t, err)
	return r, string(text)
}

func convert(t *testing.T, text string) (*Result, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "glance-api.conf")
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return convertFiles(t, file)
}

func printed(r *Result) string {
	var b bytes.Buffer
	r.Report.Print(&b)
	return b.String()
}

// value returns the value of a key as a text.
func (r *Result) value(key string) string {
	i := r.document.index(key)
	if i < 0 {
		return ""
	}
	n := r.document.keys[i].value
	if n.Value != "" {
		return n.Value
	}
	var list []string
	for _, e := range n.Content {
		list = append(list, e.Value)
	}
	return strings.Join(list, " ")
}

// The samples contain the settings that deployment tools write.
func TestSamplesAreConvertedCompletely(t *testing.T) {
	samples, err := filepath.Glob("testdata/*.conf")
	if err != nil || len(samples) < 5 {
		t.Fatal(samples, err)
	}
	for _, file := range samples {
		t.Run(filepath.Base(file), func(t *testing.T) {
			r, text := convertFiles(t, file)
			if _, err := r.Config("/etc/glimpse/glimpse.yaml"); err != nil {
				t.Errorf("the new configuration is invalid: %v", err)
			}
			report := printed(r)
			if strings.Contains(report, "S3") && strings.Contains(report, "cret") {
				t.Errorf("the report contains a secret:\n%s", report)
			}
			all, err := osloconfig.Read([]string{file}, nil)
			testkit.Must(t, err)
			for _, v := range all.Unread() {
				v, _ := all.Get(v.Name.Section, v.Name.Option)
				inReport := slices.ContainsFunc(r.Report.entries, func(e *entry) bool {
					return e.section == v.Name.Section && slices.Contains(e.options, v.Name.Option)
				})
				if v.Text != "" && !inReport && !strings.Contains(text, v.Name.String()) {
					t.Errorf("%s is neither in the configuration nor in the report", v.Name)
				}
			}
		})
	}
}

func TestSettingsBecomeKeys(t *testing.T) {
	for sample, keys := range map[string]map[string]string{
		"kolla-ansible": {
			"listen.api": "10.0.0.11:9292", "auth.mode": "keystone", "auth.keystone.user_domain_id": "default", "auth.keystone.password": "S3cretKeystone",
			"default_store": "rbd", "stores.rbd.type": "rbd", "stores.rbd.pool": "images", "stores.file.path": "/var/lib/glance/images/",
			"notifications.ssl": "true", "notifications.topics": "notifications notifications_designate", "cache.disk.size": "10GiB",
		},
		"openstack-ansible": {
			"registry.url":  "mysql+pymysql://glance:S3cretDB@172.29.236.101:3306/glance?charset=utf8&ssl_verify_cert=true&ssl_ca=/etc/ssl/certs/ca-certificates.crt",
			"default_store": "swift", "stores.swift.user": "service:glance", "stores.http.type": "http", "stores.cinder.type": "",
			"notifications.transport_url": "rabbit://glance:S3cretNotify@172.29.236.100:5671,glance:S3cretNotify@172.29.236.102:5671//glance", "notifications.ssl": "true",
		},
		"devstack": {
			"registry.url": "mysql+pymysql://root:S3cretDB@127.0.0.1/glance?charset=utf8", "default_store": "file", "stores.http.type": "http",
			"cors.allowed_origin": "http://192.0.2.10", "api.use_keystone_limits": "true", "auth.keystone.limit_endpoint_id": "0a1b2c3d4e5f60718293a4b5c6d7e8f9",
			"notifications.transport_url": "rabbit://stackrabbit:S3cretRPC@192.0.2.10:5672/", "auth.keystone.interface": "public", "log.level": "debug",
		},
		"openstack-helm": {
			"default_store": "rbd", "stores.rbd.pool": "glance.images", "stores.rbd.chunk_size": "8MiB", "stores.swift.config_file": "/etc/glance/swift-store.conf",
			"auth.keystone.user_domain_name": "service", "listen.api": "0.0.0.0:9292",
		},
		"unusual": {
			"listen.api": "10.9.8.7:9393", "api.public_endpoint": "http://10.9.8.7:9393/$x$y", "api.image_size_cap": "5GiB", "api.image_tag_quota": "-1", "api.user_storage_quota": "500GiB",
			"import.methods": "glance-direct web-download", "api.disk_formats": "raw qcow2 iso", "registry.url": "mysql://glance:S3$cret%40DB@db/glance?ssl_mode=REQUIRED",
			"stores.file.file_perm": "0640", "stores.s3.endpoint": "http://s3.example.org", "stores.http.proxy": "http://10.0.0.1:3128", "auth.keystone.application_credential_id": "abc",
			"import.inject": "hw_qemu_guest_agent yes os_type linux", "notifications.transport_url": "",
		},
	} {
		r, _ := convertFiles(t, "testdata/"+sample+".conf")
		for key, want := range keys {
			if got := r.value(key); got != want {
				t.Errorf("%s: %s is %q instead of %q", sample, key, got, want)
			}
		}
	}
}

const login = "[keystone_authtoken]\nauth_url = http://keystone:5000\nusername = glance\npassword = S3cret\nproject_name = service\n[database]\nconnection = mysql://glance:S3cret@db/glance\n"

func TestFormsOfTheLoginAreUnderstood(t *testing.T) {
	for text, want := range map[string]string{
		"auth_url = http://k:5000/v2.0\nauth_type = v2password\nuser_name = u\npassword = p\ntenant_name = t":                "http://k:5000 u p t",
		"auth_url = http://k\nauth_plugin = v3password\nuser-name = u\npassword = p\ntenant-name = t\ndefault_domain_id = d": "http://k u p t d d",
	} {
		r, _ := convert(t, "[paste_deploy]\nflavor = keystone\n[keystone_authtoken]\n"+text)
		var got []string
		for _, key := range []string{"auth_url", "username", "password", "project_name", "user_domain_id", "project_domain_id"} {
			if v := r.value("auth.keystone." + key); v != "" {
				got = append(got, v)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

// Actions that an operator must not miss.
func TestReportNamesWhatIsMissing(t *testing.T) {
	for text, want := range map[string]string{
		"[DEFAULT]\nimage_size_capp = 5": "neither Glance nor Glimpse knows this setting",
		"[DEFAULT]\nenabled_backends = a:cinder,b:file\n[glance_store]\ndefault_backend = a": `uploads go to "b"`,
		"[DEFAULT]\nhashing_algorithm = md5":                                                 "Glimpse supports sha512 and sha256",
		"[DEFAULT]\nbind_host = 10.0.0.5 # internal":                                         "no comments behind a value",
		"[DEFAULT]\nimage_member_quota = many":                                               "the value is not a number: set api.image_member_quota",
		"[DEFAULT]\npublic_endpoint = http://$host_ip/":                                      "it refers to $host_ip",
		"[cors.horizon]\nallowed_origin = https://x":                                         "add the addresses there",
		"[paste_deploy]\nflavor = strange":                                                   "check auth.mode",
	} {
		file := filepath.Join(t.TempDir(), "glance-api.conf")
		paste := "[pipeline:glance-api]\npipeline = context rootapp\n[filter:context]\npaste.filter_factory = glance.api.middleware.context:UnauthenticatedContextMiddleware.factory\n"
		testkit.Must(t, os.WriteFile(filepath.Join(filepath.Dir(file), "glance-api-paste.ini"), []byte(paste), 0o600))
		testkit.Must(t, os.WriteFile(file, []byte(login+text+"\n"), 0o600))
		r, _ := convertFiles(t, file)
		if !slices.ContainsFunc(r.Report.entries, func(e *entry) bool { return e.kind != NoEffect && strings.Contains(e.text, want) }) {
			t.Errorf("%q: the report does not contain %q:\n%s", text, want, printed(r))
		}
	}
}

func TestPipelineSelectsAuthentication(t *testing.T) {
	paste := `[pipeline:glance-api]
pipeline = open rootapp
[pipeline:glance-api-own]
pipeline = healthcheck token context limiter rootapp
[pipeline:glance-api-headers]
pipeline = context rootapp
[filter:open]
paste.filter_factory = glance.api.middleware.context:UnauthenticatedContextMiddleware.factory
[filter:context]
paste.filter_factory = glance.api.middleware.context:ContextMiddleware.factory
[filter:token]
paste.filter_factory = keystonemiddleware.auth_token:filter_factory
[filter:limiter]
paste.filter_factory = company.limits:factory
[filter:healthcheck]
paste.filter_factory = oslo_middleware:Healthcheck.factory
disable_by_file_path = /run/off
`
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "own.ini"), []byte(paste), 0o600))
	file := filepath.Join(dir, "glance-api.conf")
	for flavor, want := range map[string]string{"own": "keystone", "headers": "trusted-headers", "": "none"} {
		text := "[paste_deploy]\nconfig_file = own.ini\nflavor = " + flavor + "\n[database]\nconnection = sqlite:///x\n"
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
		r, _ := convertFiles(t, file)
		if got := r.value("auth.mode"); got != want {
			t.Errorf("%q: %s", flavor, got)
		}
		if flavor == "own" && (r.value("api.disable_by_file_path") != "/run/off" || !strings.Contains(printed(r), "no middleware in Python")) {
			t.Errorf("the filters are not converted:\n%s", printed(r))
		}
		if flavor == "" && r.value("listen.api") != "127.0.0.1:9292" {
			t.Errorf("a node without authentication listens on %s", r.value("listen.api"))
		}
	}
}

// The paste files of Debian, Kolla and OpenStack-Ansible have this form since Glance 2024.1.
func TestCompositesSelectAuthentication(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "glance-api.conf")
	paste := `[composite:glance-api]
paste.composite_factory = glance.api:root_app_factory
/: api
/healthcheck: healthcheck
[composite:glance-api-keystone+caching]
paste.composite_factory = glance.api:root_app_factory
/: api
/healthcheck: healthcheck
[composite:api]
paste.composite_factory = glance.api:pipeline_factory
default = cors unauthenticated-context rootapp
keystone+caching = cors authtoken
  # the context needs the token
  context rootapp
[composite:rootapp]
paste.composite_factory = glance.api:root_app_factory
/: apiversions
[app:apiversions]
paste.app_factory = glance.api.versions:create_resource
[app:healthcheck]
paste.app_factory = oslo_middleware:Healthcheck.app_factory
disable_by_file_path = %(here)s/off
[filter:context]
paste.filter_factory = glance.api.middleware.context:ContextMiddleware.factory
[filter:unauthenticated-context]
paste.filter_factory = glance.api.middleware.context:UnauthenticatedContextMiddleware.factory
[filter:authtoken]
paste.filter_factory = keystonemiddleware.auth_token:filter_factory
[filter:cors]
paste.filter_factory =  oslo_middleware.cors:filter_factory
`
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "glance-api-paste.ini"), []byte(paste), 0o600))
	schema := filepath.Join(dir, "schema-image.json")
	testkit.Must(t, os.WriteFile(schema, []byte(`{"properties": {}, "required": ["name"]}`), 0o600))
	for flavor, mode := range map[string]string{"keystone+caching": "keystone", "": "none"} {
		text := "[paste_deploy]\nflavor = " + flavor + "\n"
		if flavor != "" {
			text += login
		}
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
		r, _ := convertFiles(t, file)
		if got := r.value("auth.mode"); got != mode || r.value("api.disable_by_file_path") != dir+"/off" || r.value("api.image_schema_file") != schema || flavor != "" && r.Report.Count(Action) > 0 {
			t.Errorf("%q: %s, %s\n%s", flavor, got, r.value("api.disable_by_file_path"), printed(r))
		}
	}
}

func TestGlanceWithWebServersOnlyIsConverted(t *testing.T) {
	for _, text := range []string{"[DEFAULT]\nenabled_backends = web:http\n[glance_store]\ndefault_backend = web", "[glance_store]\nstores = http", "[glance_store]\nstores = http\ndefault_store = http"} {
		r, _ := convert(t, login+text+"\n")
		if c, err := r.Config("x.yaml"); err != nil || c.DefaultStore != "" || len(c.Stores) != 1 {
			t.Errorf("%q: %v\n%s", text, err, printed(r))
		}
	}
}

func TestReleaseOfGlanceDecidesAboutDefaultRules(t *testing.T) {
	for heads, want := range map[string]string{"zed_expand01": "false", "2023_1_expand01": "", "2024_1_contract01": ""} {
		r, _ := convert(t, login)
		r.ApplyRelease([]string{heads})
		if got := r.value("auth.enforce_new_defaults"); got != want {
			t.Errorf("%s: %q", heads, got)
		}
	}
	r, _ := convert(t, login+"[oslo_policy]\nenforce_new_defaults = true\n")
	r.ApplyRelease([]string{"zed_expand01"})
	if got := r.value("auth.enforce_new_defaults"); got != "true" {
		t.Errorf("the setting is replaced by %q", got)
	}
}

func TestSetReplacesConvertedKeys(t *testing.T) {
	s, err := Read([]string{"testdata/kolla-ansible.conf"}, nil, nil)
	testkit.Must(t, err)
	r, err := Convert(s, []string{"listen.api=0.0.0.0:1", "stores={a: {type: file, path: /a}}", "default_store=a", "cluster.label=x"})
	testkit.Must(t, err)
	c, err := r.Config("x.yaml")
	if err != nil || c.Listen.API != "0.0.0.0:1" || len(c.Stores) != 1 || c.Cluster.Label != "x" {
		t.Errorf("%v, %+v", err, c.Stores)
	}
	_, text := convert(t, login+"[glimpse]\ncache.disk.size = 7GiB\ncache.warm = [{tag: golden}]\n")
	if !strings.Contains(text, "size: 7GiB # [glimpse]") || !strings.Contains(text, "warm: [{tag: golden}]") {
		t.Errorf("the section [glimpse] has no effect:\n%s", text)
	}
	_, text = convert(t, login+"[glimpse]\nlisten.monitoring = [fd00::11]:9295\n")
	if !strings.Contains(text, `"[fd00::11]:9295"`) {
		t.Errorf("an address of IPv6 is no text:\n%s", text)
	}
	for _, set := range []string{"x", "=y", "a=[S3cret"} {
		if _, err := Convert(s, []string{set}); err == nil || strings.Contains(err.Error(), "S3cret") {
			t.Errorf("%s: %v", set, err)
		}
	}
}
