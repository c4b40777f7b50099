package testenv

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
)

// rabbitServer is the script behind Debian's wrapper, which would change the user account.
const rabbitServer = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// RabbitMQServer is a real message broker with the user guest.
type RabbitMQServer struct {
	Addr string // host:port

	t   testing.TB // lasts as long as the server
	dir string
	env []string
	p   *process
}

// RabbitMQ returns the message broker of the test process.
var RabbitMQ = shared(newRabbitMQ)

func newRabbitMQ(t testing.TB) *RabbitMQServer {
	NeedFile(t, rabbitServer)
	var ports [3]int
	for i := range ports {
		var err error
		ports[i], err = FreePort()
		check(t, err)
	}
	r := &RabbitMQServer{Addr: fmt.Sprintf("127.0.0.1:%d", ports[0]), t: t, dir: t.TempDir()}
	conf, plugins := filepath.Join(r.dir, "rabbitmq.conf"), filepath.Join(r.dir, "plugins")
	writeFile(t, conf, "listeners.tcp.default = "+r.Addr+"\n")
	writeFile(t, plugins, "[].\n")
	r.env = []string{
		"RUNNING_UNDER_SYSTEMD=true", // the script becomes the server, which then ends with this process
		"HOME=" + r.dir, "RABBITMQ_CONFIG_FILE=" + conf, "RABBITMQ_CONF_ENV_FILE=/dev/null", "RABBITMQ_ENABLED_PLUGINS_FILE=" + plugins,
		"RABBITMQ_MNESIA_BASE=" + r.dir, "RABBITMQ_LOG_BASE=" + r.dir, "RABBITMQ_PID_FILE=" + filepath.Join(r.dir, "pid"),
		fmt.Sprintf("RABBITMQ_NODENAME=glimpse%d@localhost", ports[0]), fmt.Sprintf("RABBITMQ_DIST_PORT=%d", ports[1]),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+S 2:2 +sbwt none +sbwtdcpu none +sbwtdio none", // idle schedulers don't use CPU time
		// The server starts a daemon that other Erlang programs would use. It gets its own port.
		fmt.Sprintf("ERL_EPMD_PORT=%d", ports[2]), "ERL_EPMD_ADDRESS=127.0.0.1",
	}
	t.Cleanup(func() {
		r.Stop()
		_, _ = TryRun(t, r.env, "epmd", "-kill")
	})
	check(t, r.Start())
	return r
}

// Start starts the server again after Stop.
func (r *RabbitMQServer) Start() error {
	r.p = launch(r.t, filepath.Join(r.dir, "log"), r.env, rabbitServer)
	return r.p.waitForPort(r.Addr)
}

// Stop stops the server.
func (r *RabbitMQServer) Stop() { r.p.stop(syscall.SIGTERM) }

// Control runs rabbitmqctl.
func (r *RabbitMQServer) Control(t testing.TB, args ...string) {
	t.Helper()
	Run(t, r.env, filepath.Join(filepath.Dir(rabbitServer), "rabbitmqctl"), args...)
}
