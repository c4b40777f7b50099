package testenv

import (
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

//go:embed kubernetes.sh
var kubernetesScript string

// kubernetesAddress is the address of the machine for its pods.
const kubernetesAddress = "10.9.0.1"

// Kubernetes is a real Kubernetes with one machine: API server, etcd, controllers, kubelet, kube-proxy and containerd. It has its own
// namespaces for users, processes, mounts and the network, and no route out of them. It has no DNS, and enforces no limits of pods.
type Kubernetes struct {
	*Namespace // the network of the machine, which reaches all pods and Services

	dir     string
	env     []string
	machine *process
}

// Helm returns the path of helm.
func Helm(t testing.TB) string {
	t.Helper()
	return CachedFile(t, "kubernetes/bin/helm")
}

// StartKubernetes starts a cluster, which ends with the test. Its default storage class has no volumes yet: see AddVolumes.
func StartKubernetes(t testing.TB) *Kubernetes {
	t.Helper()
	programs := filepath.Dir(Helm(t))
	Need(t, "containerd", "ctr", "runc", "iptables", "ip", "gcc")
	NeedFile(t, "/usr/lib/cni/bridge")
	if os.Geteuid() != 0 {
		skipWithout(t, "Kubernetes needs root")
	}
	dir, err := os.MkdirTemp("", "glimpse-k8s-") // the path of a socket must be short
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	k := &Kubernetes{dir: dir, env: []string{
		"PATH=" + programs + ":" + os.Getenv("PATH") + ":/usr/sbin:/sbin", "HOME=" + dir, "KUBECONFIG=" + dir + "/kubeconfig", "ADDRESS=" + kubernetesAddress,
	}}
	k.writeCredentials(t)
	k.startMachine(t)
	k.await(t, "ctr --address containerd.sock version")

	// The first container of each pod only holds the pod's namespaces. Linux ends a process 1 only if it has a handler for the signal.
	k.Shell(t, `gcc -static -x c -o `+dir+`/pause - <<<'#include <signal.h>
		#include <unistd.h>
		int main(void) { signal(SIGTERM, _exit); for (;;) pause(); }'`)
	k.AddImage(t, dir+"/pause", "pause")

	k.await(t, "kubectl get serviceaccount default && kubectl wait --for=condition=Ready node/machine")
	k.Create(t, `{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, allowVolumeExpansion: true,
		volumeBindingMode: WaitForFirstConsumer, metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}`)
	return k
}

func (k *Kubernetes) writeCredentials(t testing.TB) {
	t.Helper()
	cert, key := Certificate(t)
	check(t, os.Symlink(cert, k.dir+"/cert.pem"))
	check(t, os.Symlink(key, k.dir+"/key.pem"))
	token := "t" + rand.Text()
	writeFile(t, k.dir+"/tokens.csv", token+",admin,admin,system:masters\n")
	writeFile(t, k.dir+"/kubeconfig", fmt.Sprintf(`current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority: %q}}]
users: [{name: admin, user: {token: %s}}]
`, cert, token))
}

func (k *Kubernetes) startMachine(t testing.TB) {
	t.Helper()
	cmd := exec.Command("bash", "-c", kubernetesScript)
	cmd.Dir, cmd.Env = k.dir, k.env
	ids := []syscall.SysProcIDMap{{Size: 1 << 16}}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true,
	}
	k.machine = launchCommand(t, k.dir+"/machine.log", cmd)
	t.Cleanup(func() {
		k.machine.stop(syscall.SIGKILL) // the kernel reports the end of a process 1 after that of all other processes
		if t.Failed() {
			k.printLogs(t)
		}
	})
	network, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid))
	check(t, err)
	k.Namespace = &Namespace{network}
	t.Cleanup(k.Close)
}

// printLogs prints the last lines of all servers and containers.
func (k *Kubernetes) printLogs(t testing.TB) {
	t.Helper()
	for _, pattern := range []string{"/*.log", "/var/log/pods/*/*/*.log"} {
		files, _ := filepath.Glob(k.dir + pattern) // the pattern is valid
		for _, file := range files {
			text, _ := os.ReadFile(file) // a missing log only lacks in the output
			t.Logf("%s:\n%s", file, text[max(0, len(text)-2000):])
		}
	}
}

// await repeats a command in the folder of the cluster until it succeeds.
func (k *Kubernetes) await(t testing.TB, command string) {
	t.Helper()
	check(t, k.machine.waitFor(func() error {
		_, err := k.TryShell(t, "cd "+k.dir+" && "+command+" || { sleep 0.5; false; }")
		return err
	}))
}

// TryShell runs shell commands in the network of the machine, with kubectl and helm, and returns their standard output. The variables
// of the test are not passed on, so a developer's own cluster or proxy plays no role.
func (k *Kubernetes) TryShell(t testing.TB, commands string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Limit)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", commands)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = k.env, &stdout, &stderr, time.Minute
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := k.Do(cmd.Run); err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", commands, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// Shell does the same as TryShell. The test fails if a command fails.
func (k *Kubernetes) Shell(t testing.TB, commands string) string {
	t.Helper()
	out, err := k.TryShell(t, commands)
	check(t, err)
	return out
}

// Create creates objects, each from a YAML text.
func (k *Kubernetes) Create(t testing.TB, objects ...string) {
	t.Helper()
	k.Shell(t, "kubectl create -f - <<'END'\n---\n"+strings.ReplaceAll(strings.Join(objects, "\n---\n"), "\t", " ")+"\nEND")
}

// StaticBinary builds glimpse for an image without libraries. Binary needs libc where the tests run with cgo, as in make test-servers.
func StaticBinary(t testing.TB) string {
	t.Helper()
	bin, err := buildNode([]string{"CGO_ENABLED=0"})
	check(t, err)
	return bin
}

// AddImage packs a static binary as make packages does, and gives the image to the machine as glimpse:TAG.
func (k *Kubernetes) AddImage(t testing.TB, binary, tag string) {
	t.Helper()
	file := filepath.Join(k.dir, tag+".tar")
	Run(t, []string{"ARCH=" + runtime.GOARCH, "VERSION=" + tag, "SOURCE_DATE_EPOCH=0", "CGO_ENABLED=0"},
		"go", "run", "-C", projectRoot(t), "-modfile=.ci/packaging/go.mod", "cmd/packages/image/main.go", binary, file)
	k.Shell(t, "ctr --address "+k.dir+"/containerd.sock --timeout 10m --namespace k8s.io images import "+file+" && rm "+file)
}

// AddVolumes adds empty volumes with an access mode, such as ReadWriteOnce, to the default storage class.
func (k *Kubernetes) AddVolumes(t testing.TB, n int, mode string) {
	t.Helper()
	var volumes []string
	for range n {
		dir, err := os.MkdirTemp(k.dir, "volume-")
		check(t, err)
		volumes = append(volumes, fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: %s},
			spec: {storageClassName: local, capacity: {storage: 1Ti}, accessModes: [%s], local: {path: %q},
			nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}`,
			filepath.Base(dir), mode, dir))
	}
	k.Create(t, volumes...)
}

// MariaDB starts a server in the network of the machine, and returns the URL of an empty database for pods.
func (k *Kubernetes) MariaDB(t testing.TB) (dsn string) {
	t.Helper()
	s := newMariaDBServer(t)
	s.dir = filepath.Join(k.dir, fmt.Sprint("mariadb-", s.port)) // the server's account can't enter the folder of a test
	check(t, os.Chmod(k.dir, 0o711))
	s.install(t)
	check(t, k.Do(func() error { s.start(t, "--bind-address="+kubernetesAddress); return nil }))
	check(t, s.waitUntilReady())
	check(t, s.exec("GRANT ALL ON *.* TO glimpse@'%' IDENTIFIED BY 'glimpse'"))
	return strings.Replace(s.url(s.createDatabase(t)), "127.0.0.1", kubernetesAddress, 1)
}
