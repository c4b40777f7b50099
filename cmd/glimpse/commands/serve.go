package commands

import (
	"cmp"
	"context"
	"crypto/fips140"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node"
	"glimpse/cmd/glimpse/node/reload"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/systemd"
)

type serveCmd struct {
	configFlags
	Upstream *string `help:"Address of a Glance, such as https://images.example.org:9292. The node caches its images, and needs no database." placeholder:"URL"`
	Check    bool    `help:"Check the configuration and this machine, print a summary, and exit. This changes nothing and does not disturb a running node."`
	Connect  bool    `help:"With --check: also test the database, Keystone and every store. In writable stores, the test creates and deletes a small object."`
	Reload   *int    `help:"Check the configuration, reload the node with this process id, and wait for it." placeholder:"PID"`
}

func (s serveCmd) Run(ctx context.Context, out io.Writer) (err error) {
	if pid := s.Reload; pid != nil {
		s.Reload, s.Check = nil, true
		return reload.Ask(ctx, out, *pid, s.Run(ctx, io.Discard))
	}
	sig := handleSignals(ctx) // before the start, so that SIGHUP never ends a starting node
	defer sig.stop()
	if s.Upstream != nil {
		if !strings.HasPrefix(*s.Upstream, "http://") && !strings.HasPrefix(*s.Upstream, "https://") {
			return invalidConfigError{errors.New("--upstream must be the address of a Glance, such as https://images.example.org:9292")}
		}
		s.Set = append(s.Set, "registry.url="+*s.Upstream)
	}
	c, err := s.load()
	if err != nil {
		return invalidConfigError{err}
	}
	level := new(slog.LevelVar)
	level.Set(c.Log.ParseLevel())
	o := node.Options{Config: c, Version: version, RecentLog: &node.RecentLog{}}
	log, onlyChecks := newLog(c.Log, level, os.Stderr), s.Check || s.Connect
	if !onlyChecks {
		l := openNodeLog(c.Log, level, o.RecentLog)
		defer func() { l.close(err) }()
		log, o.DroppedLogLines = l.Logger, l.dropped
	}
	if c.Registry.Upstream != "" && !onlyChecks && sig.drain.Err() == nil {
		if err := eraseFreedMemory(); err != nil {
			log.Warn("expired tokens can stay in the memory of this node. Start it with GODEBUG=clobberfree=1", "error", err)
		}
	}
	for _, w := range c.Warnings {
		log.Warn("a setting may not mean what you expect", "reason", w.String())
	}
	return finishAsNodeUser(c, func() error {
		if onlyChecks {
			return s.check(ctx, out, c, log)
		}
		calls, stopCalls := reload.Accept(ctx, log)
		defer stopCalls()
		o.Log, o.Reload = log, node.Reload{Requests: sig.reload, Calls: calls, Load: s.load, Level: level}
		return runNode(ctx, out, sig, o)
	})
}

func (s serveCmd) check(ctx context.Context, out io.Writer, c config.Config, log *slog.Logger) error {
	tests, err := node.Check(ctx, c, log, s.Connect)
	if err == nil {
		err = printPlan(out, c)
	}
	if err == nil || s.Connect {
		printTests(out, tests)
	}
	return err
}

// runNode starts a node, and returns when a signal has stopped it.
func runNode(ctx context.Context, out io.Writer, sig nodeSignals, o node.Options) error {
	c, log := o.Config, o.Log
	// systemd starts a failed node again within seconds. A wait would block "systemctl start" and the installation of
	// a package, without showing a cause.
	o.WaitForDatabase = !systemd.IsService()
	n, err := node.New(sig.drain, o)
	if errors.Is(err, node.ErrStoppedWaiting) {
		log.Info("stopped", "reason", err)
		return nil
	}
	if err != nil {
		return err
	}
	printWelcome(out, c)
	if fips140.Enabled() {
		log.Info("FIPS 140-3 mode", "module", fips140.Version())
	}
	log.Info("serving", "version", version, "api", c.Listen.API, "ops", c.Listen.Ops, "auth", authMode(c))
	_ = systemd.Notify("READY=1") // without the message, the time limit of systemd applies
	defer context.AfterFunc(sig.drain, func() { notifyStop(c.Limits) })()
	return n.Run(sig.drain, sig.abort)
}

// environ returns the environment without the variables that select the configuration file.
func environ() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "GLIMPSE_CONFIG=") })
}

func newLog(c config.Log, level slog.Leveler, w io.Writer) *slog.Logger {
	o := &slog.HandlerOptions{Level: level, ReplaceAttr: durationsInSeconds}
	if c.Format == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// durationsInSeconds gives durations the same unit in both formats of the log.
func durationsInSeconds(_ []string, a slog.Attr) slog.Attr {
	if a.Value.Kind() == slog.KindDuration {
		a.Value = slog.Float64Value(a.Value.Duration().Seconds())
	}
	return a
}

func printPlan(out io.Writer, c config.Config) error {
	stores := make([]string, 0, len(c.Stores))
	for id, s := range c.Stores {
		stores = append(stores, fmt.Sprintf("%s (%v)", id, s["type"]))
	}
	slices.Sort(stores)
	registry, _, _ := strings.Cut(c.Registry.URL.Reveal(), ":")
	images := strings.Join(stores, ", ") + ", default " + c.DefaultStore
	if c.Registry.Upstream != "" {
		registry, images = c.Registry.Upstream, "those of that service"
	}
	_, err := fmt.Fprintf(out, `configuration: %s, valid
data:          %s
image api:     http://%s, auth %s
operations:    %s
registry:      %s
stores:        %s
memory cache:  %s
disk cache:    %s in %s, verify %s
`, cmp.Or(c.File, "built-in settings"), c.DataDir, c.Listen.API, authMode(c), opsURL(c), registry, images,
		c.Cache.Memory.Size, c.Cache.Disk.Size, c.Cache.Disk.Path, c.Cache.Verify)
	return err
}

func printTests(out io.Writer, tests doctor.ServiceTests) {
	for _, t := range tests {
		fmt.Fprintf(out, "%-14s %s\n", t.Result+":", t.Text)
	}
}

// authMode names the service that authenticates callers.
func authMode(c config.Config) string {
	if c.Registry.Upstream != "" && c.Auth.Mode == "none" {
		return "by the Image service " + c.Registry.Upstream
	}
	return c.Auth.Mode
}

func opsURL(c config.Config) string {
	if _, ok := c.OpsSocket(); ok {
		return c.Listen.Ops
	}
	if c.Listen.OpsTLS.ClientCA != "" {
		return "https://" + c.Listen.Ops
	}
	return "http://" + c.Listen.Ops
}

// checkFIPSMode returns an error if Go would end the program when the Image API needs MD5 for checksums and names.
func checkFIPSMode() error {
	//mutate:false TestStrictFIPSModeIsRefused
	if fips140.Enforced() {
		return invalidConfigError{errors.New("GODEBUG=fips140=only forbids MD5, which the checksums of the Image API need: use GODEBUG=fips140=on")}
	}
	return nil
}

// eraseFreedMemory restarts this process once, so that the garbage collector overwrites freed memory, which can contain
// expired tokens. Go accepts the setting only at the start of a process. GODEBUG=clobberfree=0 switches it off.
func eraseFreedMemory() error {
	settings := os.Getenv("GODEBUG")
	if strings.Contains(settings, "clobberfree=") {
		return nil
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the program: %w", err)
	}
	if err := os.Setenv("GODEBUG", strings.TrimPrefix(settings+",clobberfree=1", ",")); err != nil {
		return err
	}
	return fmt.Errorf("execute %s: %w", program, unix.Exec(program, os.Args, os.Environ()))
}

// closingTime is the time to write the cache to the disk after the last transfer.
const closingTime = 2 * time.Minute

// notifyStop tells systemd how long running transfers may take, so that the unit needs no second value for it.
func notifyStop(l config.Limits) {
	within := l.ShutdownDelay + l.ShutdownGrace + closingTime
	// Without the message, the time limit of systemd applies.
	_ = systemd.Notify(fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", within.Microseconds()))
}

// errSecondSignal is the cause if an operator ends a node without waiting for transfers.
var errSecondSignal = errors.New("ended by a second signal")

type nodeSignals struct {
	drain  context.Context // cancelled by the first SIGTERM or SIGINT
	abort  context.Context // cancelled by the second SIGTERM or SIGINT
	reload <-chan struct{} // receives a request after SIGHUP; several signals may cause one request
	stop   func()
}

func handleSignals(parent context.Context) nodeSignals {
	// A closed terminal sends SIGHUP. It stops a node in the foreground, except under nohup. All others reload.
	interactive := !signal.Ignored(syscall.SIGHUP) && inForeground()
	end, hangUp, reload := make(chan os.Signal, 2), make(chan os.Signal, 1), make(chan struct{}, 1)
	signal.Notify(end, syscall.SIGTERM, syscall.SIGINT)
	signal.Notify(hangUp, syscall.SIGHUP)
	drain, endDrain := context.WithCancelCause(parent)
	cut, endCut := context.WithCancelCause(context.WithoutCancel(parent))
	done := make(chan struct{})
	go func() {
		ends := []context.CancelCauseFunc{endDrain, endCut}
		next := func() {
			if len(ends) > 0 {
				ends[0](errSecondSignal)
				ends = ends[1:]
			}
		}
		for {
			select {
			case <-end:
				next()
			case <-hangUp:
				if interactive && !hasTerminal() {
					next()
					continue
				}
				pause.Wake(reload)
			case <-done:
				return
			}
		}
	}()
	return nodeSignals{drain, cut, reload, func() {
		signal.Stop(end)
		signal.Stop(hangUp)
		close(done)
		endDrain(nil)
		endCut(nil)
	}}
}

// openTerminal opens the terminal of the process. It fails if the terminal is closed.
func openTerminal() (*os.File, error) { return os.OpenFile("/dev/tty", os.O_RDWR|unix.O_NOCTTY, 0) }

func hasTerminal() bool {
	tty, err := openTerminal()
	if err != nil {
		return false
	}
	return tty.Close() == nil
}

func inForeground() bool {
	tty, err := openTerminal()
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}
