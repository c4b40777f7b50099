//go:build servers

package openstack

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// kollaConfig is a configuration of Glance with keys for the node.
const kollaConfig = `[DEFAULT]
worker_self_reference_url = http://%[1]s
bind_host = 127.0.0.1
bind_port = %[2]s
workers = 1
enabled_backends = file:file, http:http
[database]
connection = mysql+pymysql%[3]s
[paste_deploy]
config_file = /etc/glance/glance-api-paste.ini
[oslo_policy]
enforce_new_defaults = false
enforce_scope = false
[oslo_concurrency]
lock_path = %[4]s
[glance_store]
default_backend = file
[file]
filesystem_store_datadir = %[4]s/images
[os_glance_staging_store]
filesystem_store_datadir = %[4]s/staging
[os_glance_tasks_store]
filesystem_store_datadir = %[4]s/tasks
[glimpse]
listen.ops = %[5]s
cache.memory.size = 256MiB
`

// kollaHost stands for the controller's address in cluster.conf.
const kollaHost = "{{ api_interface_address | put_address_in_context('url') }}"

// kollaStart is the end of Kolla's start script.
const kollaStart = `set -eu
umask 022
CMD=$1
. "$2"
exec $CMD`

// checkKollaFiles expects an image with Glance's mode, and a log whose lines Kolla's Fluentd accepts.
func checkKollaFiles(t *testing.T, image, log string) {
	t.Helper()
	info, err := os.Stat(image)
	testkit.Must(t, err)
	if info.Mode() != 0o640 {
		t.Errorf("the image has the mode %s", info.Mode())
	}
	text, err := os.ReadFile(log)
	testkit.Must(t, err)
	line := regexp.MustCompile(`(?m)^\d{4}-\d{2}-\d{2} \d{2}:\d{2}:\d{2}.\d{3} \d+ (INFO|WARNING|ERROR) \S+ \[.*\].*\n`)
	if !strings.Contains(string(text), "msg=serving") || len(line.ReplaceAll(text, nil)) > 0 {
		t.Errorf("Fluentd can't read this log:\n%s", text)
	}
}

// checkClaimSteps deletes an image of Glance, whose file goes only after the commands of the pages for Kolla-Ansible
// and OpenStack-Ansible. Both run the same script, and the test stands in for their way to the container.
func checkClaimSteps(t *testing.T, a nodetest.API, file string, paths *strings.Replacer) {
	t.Helper()
	if code, body := a.Text("DELETE", "/v2/images/"+filepath.Base(file), ""); code != 204 {
		t.Fatalf("%d %s", code, body)
	}
	_, err := os.Stat(file)
	testkit.Must(t, err)
	const transport = `ansible() { eval "${@: -1}"; }; docker() { [ "$1 $2" = "exec glance_api" ] && "${@:3}"; }` + "\n"
	for _, block := range []string{"kollaclaim", "ansibleclaim"} {
		out := testenv.Run(t, nil, "bash", "-c", transport+paths.Replace(testenv.DocBlocks(t, "console")[block]))
		if !strings.Contains(out, "may delete stored data now") {
			t.Errorf("%s: %s", block, out)
		}
	}
	nodetest.WaitUntilGone(t, file)
}

// In Kolla's container, a node of a cluster runs with the configuration of Glance, whether Kolla starts Glance itself or
// uWSGI. With the file use-glance, Kolla's command runs, and Glance serves the images of the node.
func TestKollaContainerRunsNodeOrGlance(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, dir, files := testenv.MariaDB(t), t.TempDir(), t.TempDir()
	testenv.GlanceDB(t, dsn)
	for _, folder := range []string{"images", "staging", "tasks"} {
		testkit.Must(t, os.Mkdir(filepath.Join(dir, folder), 0o755))
	}
	testkit.Must(t, os.Symlink(testenv.Binary(t), filepath.Join(files, "glimpse")))
	testenv.Run(t, nil, testenv.Binary(t), "cluster", "init", "--label", "kolla", "--dir", filepath.Join(files, "cluster"))
	address, conf := testenv.FreeAddress(t), filepath.Join(dir, "glance-api.conf")
	_, port, _ := strings.Cut(address, ":")
	cluster, err := os.ReadFile("../../../packages/kolla/cluster.conf")
	testkit.Must(t, err)
	text := fmt.Sprintf(kollaConfig, address, port, strings.TrimPrefix(dsn, "mysql"), dir, testenv.FreeAddress(t)) + string(cluster)
	text = strings.NewReplacer("/opt/glimpse", files,
		kollaHost+":9296", testenv.FreeAddress(t), kollaHost+":7946", testenv.FreeAddress(t)).Replace(text)
	testkit.Must(t, os.WriteFile(conf, []byte(text), 0o600))

	testkit.Must(t, os.Mkdir(filepath.Join(dir, "data"), 0o700))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "data/ca.pem"), []byte("of a former cluster"), 0o600))

	cert, key := testenv.Certificate(t)
	tlsAddress, plainAddress := testenv.FreeAddress(t), testenv.FreeAddress(t)
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "uwsgi.ini"), []byte("[uwsgi]\nhttp-auto-chunked = true\nhttps = "+tlsAddress+","+cert+","+key+"\n"), 0o600))
	paths := strings.NewReplacer("/opt/glimpse/", files+"/", "127.0.0.1:9295", plainAddress,
		"/etc/glance", dir, "/var/log/kolla", dir, "/usr/local/bin/kolla_glance_extend_start", "/dev/null")
	for _, name := range []string{"glance-api", "kolla_extend_start"} {
		text, err := os.ReadFile("../../../packages/kolla/" + name)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(files, name), []byte(paths.Replace(string(text))), 0o755))
	}
	container := func(command string) *exec.Cmd {
		cmd := exec.Command("/bin/bash", "-c", kollaStart, "start", command, filepath.Join(files, "kolla_extend_start"))
		cmd.Env = append(testenv.Environ(), "PATH=/usr/bin:/bin", "GLIMPSE_FILES_DIR="+files, "GLIMPSE_DATA_DIR="+filepath.Join(dir, "data"))
		return cmd
	}

	anybody := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer anybody.CloseIdleConnections()
	start := func(url, command string) (stop func()) {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		testkit.Must(t, err)
		defer log.Close()
		cmd := container(command)
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
		testkit.Must(t, cmd.Start())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_ = cmd.Wait()
		}()
		stop = func() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // also the workers of Glance
			<-ended
		}
		t.Cleanup(stop)
		testkit.WaitUntil(t, "the API answers", func() bool {
			select {
			case <-ended:
				text, _ := os.ReadFile(log.Name())
				t.Fatalf("the container has ended:\n%s", text)
			default:
			}
			resp, err := anybody.Get(url + "/versions")
			if err != nil {
				return false
			}
			return resp.Body.Close() == nil
		})
		return stop
	}

	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 5<<20+3)
	glance := "glance-api --config-file " + conf
	former := testenv.Glance(t, dsn, filepath.Join(dir, "images"))
	inherited := nodetest.On(t, former.Addr).Create("of Glance", "raw")
	nodetest.On(t, former.Addr).Upload(inherited, file)
	former.Stop()
	stop := start("http://"+address, glance)
	a := nodetest.On(t, address)
	checkClaimSteps(t, a, filepath.Join(dir, "images", inherited), strings.NewReplacer(
		"/opt/glimpse", files, "/var/lib/glance/glimpse", filepath.Join(dir, "data")))
	id := a.Create("first", "raw")
	a.Upload(id, file)
	if code, body := a.Text("GET", "/glimpse/v1/nodes", ""); code != 200 || !strings.Contains(body, address) {
		t.Errorf("the API is not that of a node in a cluster: %d %s", code, body)
	}
	stop()
	checkKollaFiles(t, filepath.Join(dir, "images", id), filepath.Join(dir, "glance/glance-api.log"))
	ownLog := filepath.Join(dir, "own.log") // the operator's key wins
	testkit.Must(t, os.WriteFile(conf, []byte(text+"log.oslo_file = "+ownLog+"\n"), 0o600))
	stop = start("https://"+tlsAddress, "uwsgi "+filepath.Join(dir, "uwsgi.ini"))
	nodetest.On(t, plainAddress).CheckDownload(id, file)
	stop()
	checkKollaFiles(t, filepath.Join(dir, "images", id), ownLog)
	testkit.Must(t, os.WriteFile(conf, []byte(text), 0o600))
	if out, err := container("echo other").CombinedOutput(); err != nil || !strings.HasPrefix(string(out), "Glance runs, not Glimpse") || !strings.HasSuffix(string(out), "\nother\n") {
		t.Errorf("an unknown command: %v %s", err, out)
	}

	testkit.Must(t, os.WriteFile(filepath.Join(files, "use-glance"), nil, 0o600))
	start("http://"+address, glance)
	a.CheckDownload(id, file)
	if code, _ := a.Text("GET", "/glimpse/v1/nodes", ""); code == 200 {
		t.Error("Glimpse still runs")
	}
}

// An operator with IPv6 can go back one release, and keep the lines of cluster.conf.
func TestLastReleaseReadsKollaClusterWithIPv6(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	testenv.Run(t, nil, testenv.Binary(t), "cluster", "init", "--label", "kolla", "--dir", dir+"/cluster")
	cluster, err := os.ReadFile("../../../packages/kolla/cluster.conf")
	testkit.Must(t, err)
	text := fmt.Sprintf(kollaConfig, "[::1]:9292", "9292", "://glance@[::1]/glance", dir, "127.0.0.1:9294") +
		strings.NewReplacer("/opt/glimpse", dir, kollaHost, "[::1]").Replace(string(cluster))
	conf := filepath.Join(dir, "glance-api.conf")
	testkit.Must(t, os.WriteFile(conf, []byte(text), 0o600))
	for _, binary := range []string{testenv.Binary(t), testenv.BuildRelease(t, testenv.LastRelease(t)).Binary} {
		output := filepath.Join(t.TempDir(), "glimpse.yaml")
		testenv.Run(t, nil, binary, "adopt", conf, "--unattended", "--output", output, "--set", "data_dir="+dir)
		result, err := os.ReadFile(output)
		testkit.Must(t, err)
		if !strings.Contains(string(result), "[::1]:9296") || !strings.Contains(string(result), "[::1]:7946") {
			t.Errorf("%s has lost an address:\n%s", binary, result)
		}
	}
}
