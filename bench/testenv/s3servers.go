package testenv

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Each function of this file starts an S3 server from conda-forge for one test. Only URL, Access and Secret are set.

// GarageRegion is the region in Garage's own example. Garage refuses requests for other regions.
const GarageRegion = "garage"

// newS3Server returns a server that does not run yet. Garage accepts only keys of this form.
func newS3Server(t testing.TB) (s *S3Server, addr, dir string) {
	t.Helper()
	addr = FreeAddress(t)
	return &S3Server{URL: "http://" + addr, Access: "GK" + strings.Repeat("ac", 12), Secret: strings.Repeat("5e", 32)}, addr, t.TempDir()
}

// run starts the program, and waits until it answers at a path.
func (s *S3Server) run(t testing.TB, path string, env []string, name string, args ...string) {
	t.Helper()
	home := t.TempDir() // these programs read and write settings there
	s.p = serve(t, syscall.SIGKILL, s.URL+path, filepath.Join(home, "log"), append(env, "HOME="+home), CachedFile(t, "s3/bin/"+name), args...)
}

// Rclone starts rclone serve s3.
func Rclone(t testing.TB) *S3Server {
	t.Helper()
	s, addr, dir := newS3Server(t)
	s.run(t, "/", nil, "rclone", "serve", "s3", "--addr", addr, "--auth-key", s.Access+","+s.Secret, dir)
	return s
}

// MinIO starts a MinIO that does not look for updates.
func MinIO(t testing.TB) *S3Server {
	t.Helper()
	s, addr, dir := newS3Server(t)
	env := []string{"MINIO_ROOT_USER=" + s.Access, "MINIO_ROOT_PASSWORD=" + s.Secret, "MINIO_UPDATE=off", "MINIO_BROWSER=off"}
	s.run(t, "/minio/health/cluster", env, "minio", "server", "--address", addr, dir)
	return s
}

// SeaweedFS starts all parts of SeaweedFS in one process, without telemetry.
func SeaweedFS(t testing.TB) *S3Server {
	t.Helper()
	s, addr, dir := newS3Server(t)
	port := func(addr string) string {
		_, port, err := net.SplitHostPort(addr)
		check(t, err)
		t.Cleanup(func() { // SeaweedFS also listens on sockets with fixed paths
			sockets, _ := filepath.Glob("/tmp/seaweedfs-*-" + port + ".sock")
			for _, socket := range sockets {
				os.Remove(socket)
			}
		})
		return port
	}
	master := FreeAddress(t)
	args := []string{
		"server", "-dir", dir, "-ip", "127.0.0.1", "-ip.bind", "127.0.0.1", "-master.telemetry=false", "-s3", "-s3.port", port(addr),
		"-s3.port.iceberg", "0", "-volume.max", "1000", "-master.volumeSizeLimitMB", "64", // each bucket takes several volumes
		"-master.port", port(master), "-master.peers", "none",
	}
	for _, flag := range []string{"master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		args = append(args, "-"+flag, port(FreeAddress(t)))
	}
	s.run(t, "/", []string{"AWS_ACCESS_KEY_ID=" + s.Access, "AWS_SECRET_ACCESS_KEY=" + s.Secret}, "weed", args...)
	check(t, s.p.waitFor(func() error { // S3 answers before the master has a volume for writes
		_, _, err := send("", "GET", "http://"+master+"/dir/assign", nil)
		return err
	}))
	return s
}

const garageConfig = `metadata_dir = "%[1]s/metadata"
data_dir = "%[1]s/data"
replication_factor = 1
rpc_bind_addr = %[2]q
rpc_public_addr = %[2]q
rpc_secret = %[3]q
[s3_api]
api_bind_addr = %[4]q
s3_region = %[5]q
`

// Garage starts a cluster of one node with GarageRegion.
func Garage(t testing.TB) *S3Server {
	t.Helper()
	s, addr, dir := newS3Server(t)
	config := filepath.Join(dir, "garage.toml")
	writeFile(t, config, fmt.Sprintf(garageConfig, dir, FreeAddress(t), s.Secret, addr, GarageRegion))
	env := []string{"GARAGE_CONFIG_FILE=" + config}
	s.run(t, "/", env, "garage", "server")
	garage := func(args ...string) string { return Run(t, env, CachedFile(t, "s3/bin/garage"), args...) }
	node, _, _ := strings.Cut(garage("node", "id", "--quiet"), "@")
	garage("layout", "assign", "--zone", "test", "--capacity", "1G", node)
	garage("layout", "apply", "--version", "1")
	garage("key", "import", "--yes", s.Access, s.Secret)
	garage("key", "allow", "--create-bucket", s.Access)
	return s
}
