package commands

import (
	"fmt"
	"io"
	"os"

	"glimpse/cmd/glimpse/config"

	"golang.org/x/term"
)

// printWelcome prints the next steps. A test runs the commands. A node with a configuration file is usually a service,
// so it prints this only in a terminal.
func printWelcome(out io.Writer, c config.Config) {
	if f, ok := out.(*os.File); c.File != "" && (!ok || !term.IsTerminal(int(f.Fd()))) {
		return
	}
	program, api := programName(), "http://"+c.Listen.API
	fmt.Fprintf(out, "Glimpse serves images on %s (data in %s). Ctrl-C stops it.\n", api, c.DataDir)
	fmt.Fprintf(out, "See the cache at work on %s.\n\n", opsURL(c))
	if c.NeedsLogin() {
		fmt.Fprintf(out, "Next, with your OpenStack login:\n  %s image list --endpoint %s\n\n", program, api)
		return
	}
	fmt.Fprintln(out, "Next, in another terminal:")
	if c.Listen.API != defaultAPI {
		fmt.Fprintf(out, "  export OS_IMAGE_ENDPOINT=%s\n", api)
	}
	fmt.Fprintf(out, `  %[1]s push README.md --name first    # or any other file
  %[1]s image list
  %[1]s pull first first.img
  %[1]s help

Or with the openstack client:
  export OS_AUTH_TYPE=none OS_ENDPOINT=%[2]s
  openstack image list

`, program, api)
}

// programName returns the word with which the user has started this program, such as bin/glimpse.
func programName() string {
	if len(os.Args) > 0 && plainPath.MatchString("/"+os.Args[0]) { // the path may be relative
		return os.Args[0]
	}
	return "glimpse"
}
