package commands

import (
	"bytes"
	"compress/gzip"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/origin/origintest"
)

// offerFiles writes files, also compressed, to a new working folder. It returns the URL of this folder.
func offerFiles(t *testing.T, files map[string]string) string {
	t.Chdir(t.TempDir())
	for name, data := range files {
		var archive bytes.Buffer
		w := gzip.NewWriter(&archive)
		_, _ = w.Write([]byte(data))
		testkit.Must(t, w.Close())
		testkit.Must(t, os.WriteFile(name, []byte(data), 0o600))
		testkit.Must(t, os.WriteFile(name+".gz", archive.Bytes(), 0o600))
	}
	web := httptest.NewServer(http.FileServer(http.Dir(".")))
	t.Cleanup(web.Close)
	return web.URL + "/"
}

// pushInput pushes a file as standard input.
func (s testService) pushInput(file, flags string, code int, want ...string) {
	s.t.Helper()
	f, err := os.Open(file)
	testkit.Must(s.t, err)
	defer f.Close()
	defer func(former *os.File) { os.Stdin = former }(os.Stdin)
	os.Stdin = f
	s.user("push -q - "+flags, code, want...)
}

func (s testService) checkOnlyImage(id string) {
	s.t.Helper()
	if got := s.user("image list --ids", 0) + s.user("image list --hidden --ids", 0); got != id+"\n" {
		s.t.Errorf("the images are %q, want only %s", got, id)
	}
	s.user("image list --ids", 0, id)
}

func TestPushRefusesSourceWithoutData(t *testing.T) {
	s := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	web := offerFiles(t, map[string]string{"nothing": ""})
	good := s.pushText("--name daily", "data")
	for _, flags := range []string{"", "--hide-others", "--if-changed", "--if-changed --hide-others"} {
		flags = " --name daily " + flags
		for _, format := range []string{"raw", "qcow2"} {
			s.pushInput("nothing", "--disk-format "+format+flags, 5, "standard input is empty")
			s.user("push -q --from "+web+"nothing --disk-format "+format+flags, 5, "is empty")
		}
		for _, source := range []string{
			"nothing", "nothing --disk-format qcow2", "nothing.gz", "--from " + web + "nothing.gz",
		} {
			s.user("push -q "+source+flags, 5, "is empty")
		}
	}
	s.user("push -q nothing --disk-format raw --name daily --hide-others", 5, "is empty")
	s.checkOnlyImage(good)

	s.user("push -q nothing --disk-format raw", 0)
	s.pushInput("nothing", "--disk-format qcow2 -p block_device_mapping=[{}]", 0)
}

func TestPushRefusesPartOfDisk(t *testing.T) {
	s := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	vhd := func(kind string) string {
		return "conectix" + string(make([]byte, 55)) + kind + string(make([]byte, 2000))
	}
	qcow2 := string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 1024))))
	web := offerFiles(t, map[string]string{
		"whole.vhd": vhd("\x03"), "child.vhd": vhd("\x04"), "cut.qcow2": qcow2[:3000],
	})
	whole := strings.TrimSpace(s.user("push -q --name daily --disk-format vhd --from "+web+"whole.vhd", 0))
	const flags = " --name daily --hide-others"
	for file, reason := range map[string]string{"child.vhd": "Merge the chain", "cut.qcow2": "is cut off"} {
		_, format, _ := strings.Cut(file, ".")
		for _, source := range []string{
			file, file + ".gz", file + " --disk-format " + format, "--from " + web + file + ".gz",
			"--from " + web + file, "--from " + web + file + " --disk-format " + format,
		} {
			s.user("push -q "+source+flags, 5, reason)
		}
		s.pushInput(file, "--disk-format "+format+flags, 5, reason)
	}
	s.checkOnlyImage(whole)

	s.user("push -q child.vhd --container-format ovf", 0)
}

const testKey = "3b7ea0b4-5c3d-4a3d-8d0d-5b7a1c6f2a11"

func TestCopyNeverOrdersDeletionOfKey(t *testing.T) {
	from, to := startTestNode(t), startTestNode(t)
	for _, key := range []string{"cinder_encryption_key", "os_encrypt_key"} {
		policy := key + "_deletion_policy"
		flags := "-p " + key + "_id=" + testKey + " -p " + policy + "=on_image_deletion"
		fresh, earlier := from.pushText(flags, "data"), from.pushText(flags, "data")
		to.pushText(flags+" --id "+earlier, "data") // as version 0.8.0 has copied it
		for _, id := range []string{fresh, earlier} {
			clouds := []string{id, "--from", from.url, "--to", to.url}
			said := captureStderr(t, func() { from.check(append([]string{"replicate", "copy", "-q"}, clouds...), 0) })
			if !strings.Contains(said, "original's encryption key "+testKey) || !strings.Contains(said, "set "+policy) {
				t.Errorf("copy says %q", said)
			}
			copied, original := to.record(id)[policy], from.record(id)[policy]
			if copied != "do_not_delete" || original == copied {
				t.Errorf("%s is %v in the copy, and %v in the original", policy, copied, original)
			}
			from.check(append([]string{"replicate", "compare", "-q"}, clouds...), 0)
		}
	}
}

func TestRestoreWarnsOfDeletedKey(t *testing.T) {
	s := startTestNode(t, "api.delayed_delete=true", "api.scrub_time=24h")
	for policy, warns := range map[string]bool{"on_image_deletion": true, "do_not_delete": false} {
		const key = " -p cinder_encryption_key"
		id := s.pushText(key+"_id="+testKey+key+"_deletion_policy="+policy, "data")
		s.user("image delete "+id, 0)
		said := captureStderr(t, func() { s.operator("image restore "+id, 0, "restored") })
		if strings.Contains(said, testKey+". The key is probably gone") != warns {
			t.Errorf("%s: restore says %q", policy, said)
		}
	}
}

func TestCommandsSayThatDataIsInVolumes(t *testing.T) {
	from, to := startTestNode(t), startTestNode(t)
	const mapping = `--disk-format raw -p block_device_mapping=[{"source_type":"snapshot"}]`
	for id, warns := range map[string]bool{
		from.pushText(mapping, ""): true, from.pushText(mapping, "data"): false,
		from.pushText("--disk-format raw", ""): false,
	} {
		clouds := " " + id + " --from " + from.url + " --to " + to.url + " --allow-volume-snapshots"
		for _, line := range []string{
			"replicate copy --dry-run" + clouds, "replicate copy" + clouds, "replicate compare" + clouds,
		} {
			said := captureStderr(t, func() { from.check(strings.Fields(line), 0) })
			if strings.Contains(said, imageapi.InVolumesText) != warns {
				t.Errorf("%s says %q", line, said)
			}
		}
	}
}
