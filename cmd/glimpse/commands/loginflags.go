package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// loginFlags select a cloud and its Image API, as the same flags of the command openstack do.
type loginFlags struct {
	OSCloud      string `name:"os-cloud" placeholder:"NAME" suggest:"clouds" help:"Cloud in clouds.yaml (default: the OS_* variables)."`
	OSRegionName string `name:"os-region-name" placeholder:"NAME" help:"Region in Keystone's catalog (default: that of the login)."`
	OSInterface  string `name:"os-interface" placeholder:"NAME" help:"Interface in Keystone's catalog: public, internal or admin (default: that of the login)."`
	Endpoint     string `placeholder:"URL" help:"URL of the Image API (default: OS_IMAGE_ENDPOINT, then Keystone's catalog)."`
}

func (f loginFlags) login() imageapi.Login {
	//mutate:replace cmd/tests/compat.TestBehaviourMatchesLastRelease/logins f.OSCloud => cmp.Or(os.Getenv("OS_CLOUD"), f.OSCloud)
	l := imageapi.Login{Cloud: f.OSCloud, Region: f.OSRegionName, Interface: f.OSInterface, Endpoint: f.Endpoint, Warn: printWarning}
	if term.IsTerminal(unix.Stdin) {
		l.Ask = askForSecret
	}
	return l
}

// printWarning also prints with --quiet, because the command may act on another cloud or file than the user expects.
func printWarning(text string) { fmt.Fprintln(os.Stderr, "glimpse: warning:", usertext.Line(text)) }

// askForSecret reads a line from the terminal without showing it. The terminal is usable again after an interruption.
func askForSecret(ctx context.Context, what string) (secret string, err error) {
	tty, err := openTerminal()
	if err != nil {
		return "", nil //nolint:nilerr // the caller explains where a secret can be stored
	}
	defer tty.Close()
	before, err := term.MakeRaw(unix.Stdin)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, term.Restore(unix.Stdin, before)) }()
	defer context.AfterFunc(ctx, func() { _ = tty.SetReadDeadline(time.Now()) })()
	secret, err = term.NewTerminal(tty, "").ReadPassword("Enter the " + usertext.Line(what) + ": ")
	if err != nil { // also after Ctrl-C, which a raw terminal sends as a character
		fmt.Fprintln(tty, "\r")
		return "", cmp.Or(ctx.Err(), imageapi.Errorf(imageapi.Interrupted, "interrupted"))
	}
	return secret, nil
}
