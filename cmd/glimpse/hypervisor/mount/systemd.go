package mount

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// awaitStop waits until systemd ends the process. Before a restart, the process ends at once. If the unit
// stops, nobody would answer the guests, so the process first waits until the folder can be unmounted.
func (c Config) awaitStop(d descriptors, signals <-chan os.Signal) {
	<-signals
	if isStopping() {
		c.unmount(d, isStopping)
	}
	if isStopping() {
		return // run ends after the last user of the folder, which can be in a container
	}
	os.Exit(0)
}

// isStopping reports whether systemd stops this unit and does not start it again. In doubt it does, because
// guests would lose their disks.
func isStopping() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	jobs, err := exec.CommandContext(ctx, "systemctl", "list-jobs", "--no-legend", "--plain", cmp.Or(os.Getenv("UNIT"), "glimpse-mount.service")).Output()
	return err != nil || slices.Contains(strings.Fields(string(jobs)), "stop")
}
