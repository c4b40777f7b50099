package commands

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

var loopbackImports = []string{"import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"}

// pushAndListen returns the id of the new image, and the warnings.
func (s testService) pushAndListen(flags string) (id, warnings string) {
	s.t.Helper()
	warnings = captureStderr(s.t, func() { id = strings.TrimSpace(s.user("push -q "+flags, 0)) })
	return id, warnings
}

var plainDisk = "disk" + strings.Repeat("\x00", 2000)

func TestDownloadedDiskPassesImportPlugins(t *testing.T) {
	mirror := offerFiles(t, map[string]string{
		"a.raw": plainDisk, "a.img": plainDisk, "agent": "070701\x00", "boot.ipxe": "#!ipxe",
	})
	plugins := append([]string{
		"import.plugins=[image_decompression, inject_image_metadata]", "import.inject={injected: a}",
		"import.inject_ignore_roles=[]",
	}, loopbackImports...)
	s := startTestNode(t, plugins...)
	check := func(s testService, flags string, isImported bool, warning string) {
		t.Helper()
		id, said := s.pushAndListen(flags)
		m := s.record(id)
		if m["injected"] != nil != isImported || !strings.Contains(said, warning) || warning == "" && said != "" {
			t.Errorf("%s: the command says %q, and the image is %v", flags, said, m)
		}
		if isImported && m["os_glance_verified_hash"] == nil {
			t.Errorf("%s: the service has not compared the staged disk", flags)
		}
	}
	from := "--from " + mirror + "a.raw.gz"
	for _, flags := range []string{
		from, from + " --store main", from + " --id " + testkit.ID(t), "--from " + mirror + "a.img",
	} {
		check(s, flags, true, "")
	}
	for _, flags := range []string{"a.raw.gz", "--from " + mirror + "agent.gz", "--from " + mirror + "boot.ipxe"} {
		check(s, flags, false, "")
	}
	check(startTestNode(t, append(plugins, "import.methods=[web-download]")...), from, false, "glance-direct")

	refusing := func(s testService, step string) testService {
		return s.behind(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodGet && path.Base(r.URL.Path) == step {
				_, _ = io.Copy(io.Discard, r.Body)
				w.WriteHeader(http.StatusForbidden)
				return true
			}
			return false
		})
	}
	check(refusing(s, "stage"), from, false, "403")
	check(refusing(s, "import"), from, false, "403")
	check(refusing(startTestNode(t), "import"), from, false, "") // without plugins, the command tries no import
	failing := func(message string) testService {
		return s.behind(func(w http.ResponseWriter, r *http.Request) bool {
			if path.Base(r.URL.Path) == "tasks" {
				const tasks = `{"tasks": [{"id": "t", "status": "failure", "message": %q, "created_at": "1"}]}`
				fmt.Fprintf(w, tasks, message)
			}
			return path.Base(r.URL.Path) == "tasks"
		})
	}
	check(failing("The service has too little disk space to convert this image."), from, false, "too little disk space")
	check(failing("Task failed due to Internal Error"), from, false, "Internal Error")
	failing("Image failed safety checks: a backing file").user("push -q --name unsafe "+from, 1, "safety checks")
	if left := s.user("image list --ids unsafe", 0) + s.user("image list --ids --status uploading", 0); left != "" {
		t.Errorf("these images remain: %s", left)
	}
}

func TestForbiddenUploadNamesImport(t *testing.T) {
	offerFiles(t, map[string]string{"a.raw": plainDisk})
	for _, c := range []struct {
		method, methods string
		helps           bool
	}{{"PUT", "glance-direct", true}, {"PUT", "web-download", false}, {"POST", "glance-direct", false}} {
		s := startTestNode(t, "import.methods=["+c.methods+"]")
		s = s.behind(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == c.method {
				w.WriteHeader(http.StatusForbidden)
			}
			return r.Method == c.method
		})
		code, _, errs := runCommand("push", "-q", "a.raw", "--endpoint", s.url)
		if code != 4 || strings.Contains(errs, "--to") != c.helps {
			t.Errorf("%+v: exit code %d: %s", c, code, errs)
		}
	}
}

func TestArchiveThatStaysPackedGetsWarning(t *testing.T) {
	mirror := offerFiles(t, map[string]string{
		"a.raw": plainDisk, "agent": "070701\x00",
	})
	s := startTestNode(t, loopbackImports...)
	for flags, warns := range map[string]bool{
		"a.raw.gz --disk-format raw": true, "a.raw.gz --container-format bare": true, "a.raw.gz": false,
		"a.raw --disk-format raw": false, "agent.gz --disk-format raw": false,
		"a.raw.gz --disk-format raw --container-format compressed": false,
	} {
		for _, source := range []string{"", "--from " + mirror} {
			if _, said := s.pushAndListen(source + flags); strings.Contains(said, "an archive") != warns {
				t.Errorf("%s%s: %q", source, flags, said)
			}
		}
	}
	for file, warns := range map[string]bool{"a.raw.gz": true, "a.raw": false} {
		said := captureStderr(t, func() { s.pushInput(file, "--disk-format raw", 0) })
		if strings.Contains(said, "an archive") != warns {
			t.Errorf("%s on standard input: %q", file, said)
		}
	}
	unpacking := startTestNode(t, append(loopbackImports, "import.plugins=[image_decompression]")...)
	if _, said := unpacking.pushAndListen("--disk-format raw --from " + mirror + "a.raw.gz"); said != "" {
		t.Errorf("the service has unpacked the disk, but the command says %q", said)
	}
}

func TestBusyMirrorHasOneExitCode(t *testing.T) {
	checkBusyMirror(startTestNode(t, loopbackImports...), map[int]int{503: 6, 429: 6, 0: 6, 404: 1})
}

// checkBusyMirror takes the exit codes by the status of the mirror. With 0, the mirror closes the connection.
func checkBusyMirror(s testService, exitCodes map[int]int) {
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var status int
		if _, _ = fmt.Sscanf(r.URL.Path, "/%d/", &status); status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
	}))
	defer mirror.Close()
	for status, code := range exitCodes {
		for _, file := range []string{"a.qcow2", "a.img", "a.img --disk-format raw"} {
			s.user(fmt.Sprintf("push -q --from %s/%d/%s", mirror.URL, status, file), code)
		}
	}
	if left := s.user("image list --ids", 0) + s.user("image list --ids --hidden", 0); left != "" {
		s.t.Errorf("these images remain: %s", left)
	}
}

func TestOVAGetsItsFirmware(t *testing.T) {
	files := map[string]string{}
	for _, firmware := range []string{"efi", "bios"} {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		for _, m := range [][2]string{
			{"vm.ovf", `<vmw:Config vmw:key="firmware" vmw:value="` + firmware + `"/>`}, {"vm.img", plainDisk},
		} {
			testkit.Must(t, w.WriteHeader(&tar.Header{Name: m[0], Size: int64(len(m[1]))}))
			_, _ = io.WriteString(w, m[1])
		}
		testkit.Must(t, w.Close())
		files[firmware+".ova"] = b.String()
	}
	mirror, s := offerFiles(t, files), startTestNode(t)
	for flags, want := range map[string]any{
		"efi.ova": "uefi", "--from " + mirror + "efi.ova": "uefi", "bios.ova": nil,
		"efi.ova -p hw_firmware_type=bios": "bios",
	} {
		if id, said := s.pushAndListen(flags); s.record(id)["hw_firmware_type"] != want || said != "" {
			t.Errorf("%s: the command says %q, and the image is %v", flags, said, s.record(id))
		}
	}
	protecting := s.behind(func(w http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		isRefused := bytes.Contains(body, []byte("hw_firmware_type"))
		if isRefused {
			http.Error(w, "Attribute 'hw_firmware_type' is reserved.", http.StatusForbidden)
		}
		return isRefused
	})
	_, said := protecting.pushAndListen("efi.ova --id " + testkit.ID(t))
	if !strings.Contains(said, "hw_firmware_type=uefi") {
		t.Errorf("the command says %q", said)
	}
}
