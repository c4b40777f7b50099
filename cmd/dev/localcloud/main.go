// Command localcloud runs an OpenStack cloud on this machine until it is interrupted: Keystone, Placement, Nova, Cinder,
// and a package of Glimpse as their Image service. The programs are Debian's newest, from the chroot of .ci/openstack.
//
// The cloud has two machines with a hypervisor. They are copies of the chroot that keep only their changes (overlayfs),
// and they have their own namespaces for the network, processes and mounts. So the cloud uses the default ports, can
// reach nothing outside, and leaves nothing behind. Guests have no network: neutron.py answers in place of Neutron.
//
// The folder files contains the configuration, with the paths of the machines.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:], os.Stdout)
	interrupted := ctx.Err() != nil
	stop()
	if err != nil && !interrupted {
		fmt.Fprintln(os.Stderr, "localcloud:", err)
		os.Exit(1)
	}
}

const folder = "glimpse-cloud"

// run starts the cloud with a package. In the namespaces of the cloud, it starts the services.
func run(ctx context.Context, args []string, out io.Writer) error {
	switch {
	case len(args) == 2 && args[0] == inside:
		return startServices(ctx, args[1], out)
	case len(args) != 1:
		return errors.New("name the .deb of Glimpse")
	}
	c, err := start(ctx, folder, args[0], out)
	if err != nil {
		return err
	}
	defer c.stop()
	fmt.Fprintf(out, `
Run commands in the cloud, in another terminal. They see the files below this folder:
  %[1]s/run openstack server create --image guest --flavor small --nic none --wait first
  %[1]s/run openstack console log show first
  OS_CLOUD=demo %[1]s/run openstack image list
The users are admin, demo and alt. MACHINE=2 selects the second machine, for example for its log files.
The logs of the services are in %[1]s/log. Ctrl-C stops the cloud and deletes everything.
`, folder)
	select {
	case <-ctx.Done():
		return nil
	case <-c.ended:
		return fmt.Errorf("the cloud has ended: %w", c.err)
	}
}
