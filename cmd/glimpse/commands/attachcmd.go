package commands

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
	"unicode/utf8"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/nbd"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/systemd"
	"glimpse/registry/base/unixsocket"
	"glimpse/registry/image"
)

// maxSocketPath is the longest path of a unix socket on Linux.
const maxSocketPath = 107

type attachCmd struct {
	apiFlags
	Image  string `arg:"" help:"Id or name of the image."`
	Folder string `placeholder:"DIR" help:"Folder for the data that has arrived. Each image needs its own (default: one in the user's cache folder)."`
	Socket string `placeholder:"FILE" help:"Unix socket for qemu (default: nbd.sock in the folder)."`
	Group  string `placeholder:"NAME" help:"Group whose members may read the disk, besides the user of this command. Needs --socket."`

	Complete *bool `negatable:"" help:"Also fetch the data that no guest has read, so that the guests need no node afterwards (default: if the login may place no hold that keeps a deleted image)."`
}

// Run serves the disk in the image until a signal arrives.
func (c attachCmd) Run(ctx context.Context, out io.Writer) error {
	//mutate:replace cmd/tests/systest/clients.TestSocketOfAttachIsOnlyForUserAndGroup 0o600 => 0o666
	gid, mode := -1, os.FileMode(0o600)
	if c.Group != "" {
		if c.Socket == "" { // other users can't enter the folder for the data
			return imageapi.Errorf(imageapi.Usage, "--group also needs --socket, in a folder that the members of the group can enter")
		}
		g, err := user.LookupGroup(c.Group)
		if err == nil {
			gid, err = strconv.Atoi(g.Gid)
		}
		if err != nil {
			return &imageapi.Error{Code: imageapi.Usage, Msg: "--group", Err: err}
		}
		//mutate:replace cmd/tests/systest/clients.TestSocketOfAttachIsOnlyForUserAndGroup 0o660 => 0o666
		mode = 0o660
	}
	return runInterruptible(ctx, func(ctx context.Context) error {
		log := slog.New(slog.NewTextHandler(os.Stderr, nil))
		nodes, err := c.diskNodes(log)
		if err != nil {
			return err
		}
		defer nodes.Close()
		nodes.Host += "-attach" // glimpse mount ends the holds of this host when Nova deletes an image
		id := c.Image
		if !image.IsUUID(id) { // with an id, the command can start during an outage
			s, err := nodes.Login(ctx)
			if err != nil {
				return err
			}
			m, err := s.FindImage(ctx, c.Image)
			if err != nil {
				return err
			}
			id = m.ID
			nodes.Use(s)
		}
		if c.Folder == "" {
			cache, err := os.UserCacheDir()
			if err != nil {
				return &imageapi.Error{Code: imageapi.Usage, Msg: "set --folder", Err: err}
			}
			c.Folder = filepath.Join(cache, "glimpse", "attach", id)
		}
		if c.Socket, err = filepath.Abs(cmp.Or(c.Socket, filepath.Join(c.Folder, "nbd.sock"))); err != nil {
			return err
		}
		if len(c.Socket) > maxSocketPath {
			return imageapi.Errorf(imageapi.Usage, "qemu can't open the socket %s, because its path is longer than %d bytes; set --socket", c.Socket, maxSocketPath)
		}
		if !utf8.ValidString(c.Socket) {
			return imageapi.Errorf(imageapi.Usage, "qemu needs a path in UTF-8, not %q; set --socket", c.Socket)
		}
		store, err := hostdisk.Open(hostdisk.Config{
			Folder: c.Folder, Source: permittedHolds{nodes}, CompleteUnheld: c.Complete == nil, Log: log,
		})
		if err != nil {
			return err
		}
		defer store.Close()
		if err := store.RemoveDamaged(ctx, id); err != nil {
			return err
		}
		disk, err := store.OpenImage(ctx, id)
		if errors.Is(err, hostdisk.ErrNoDisk) {
			disk, err = openLater(ctx, store, nodes, id, err, log)
		}
		if err != nil {
			return err
		}
		defer disk.Close()
		store.Publish()
		if c.Complete != nil && *c.Complete {
			disk.Complete()
		}
		//mutate:replace cmd/tests/systest/clients.TestSocketOfAttachIsOnlyForUserAndGroup gid => min(gid, -1)
		ln, err := unixsocket.Listen(ctx, c.Socket, mode, gid)
		if c.Group != "" && errors.Is(err, syscall.EPERM) {
			return fmt.Errorf("%w; only root and members can use --group %s", err, c.Group)
		}
		if err != nil {
			return err
		}
		if err := c.printNextCommand(out); err != nil {
			return errors.Join(err, ln.Close())
		}
		_ = systemd.Notify("READY=1") // without the message, the time limit of systemd applies
		return nbd.Export{Name: id, Disk: disk, Log: log}.Serve(ctx, soundListener{ln, disk})
	})
}

// soundListener lets no new guest connect after the image of its disk has proved damaged.
type soundListener struct {
	net.Listener
	disk *hostdisk.Disk
}

func (l soundListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || !l.disk.IsDamaged() {
			return c, err
		}
		_ = c.Close() // the log has the reason
	}
}

func (f apiFlags) diskNodes(log *slog.Logger) (*hostdisk.Nodes, error) {
	host, err := os.Hostname()
	login := f.login()
	if warn := login.Warn; warn != nil {
		login.Warn = onlyNew(warn)
	}
	return &hostdisk.Nodes{Zone: f.Zone, Host: host, Login: repeatable(login), Log: log}, err
}

// repeatable returns a function that logs in. It asks the user for the password only until Keystone has accepted one,
// because later logins happen in the background.
func repeatable(l imageapi.Login) func(context.Context) (*imageapi.Session, error) {
	answers := map[string]string{} // only one login runs at a time
	if ask := l.Ask; ask != nil {
		l.Ask = func(ctx context.Context, what string) (_ string, err error) {
			if answers[what] == "" {
				answers[what], err = ask(ctx, what)
			}
			return answers[what], err
		}
	}
	return func(ctx context.Context) (*imageapi.Session, error) {
		s, err := imageapi.Open(ctx, l)
		if imageapi.CodeOf(err) == imageapi.NotAllowed || err == nil && s.UsedPasscode() {
			clear(answers)
		}
		return s, err
	}
}

// permittedHolds gives users disks without a hold: only compute hosts may keep images alive after their deletion.
type permittedHolds struct{ *hostdisk.Nodes }

func (h permittedHolds) Hold(ctx context.Context, image hostdisk.Image) (hostdisk.Hold, error) {
	hold, err := h.Nodes.Hold(ctx, image)
	if imageapi.StatusOf(err) == http.StatusForbidden {
		return hostdisk.Hold{Life: 24 * time.Hour, Withdrawn: true, NotAllowed: true}, nil
	}
	return hold, err
}

// checkInterval is the time between two questions whether a node has checked an image.
const checkInterval = 2 * time.Second

// openLater opens a disk that the nodes have refused with err. A node must first compare the image with its hash,
// and a node without a database copies the image for that.
func openLater(ctx context.Context, store *hostdisk.Store, nodes *hostdisk.Nodes, id string, err error, log *slog.Logger) (*hostdisk.Disk, error) {
	reason := error(nil)
	if !imageapi.IsConflict(err) {
		reason = explainNoDisk(ctx, nodes, id, err)
	}
	for logged := false; ; {
		disk, err := store.OpenImage(ctx, id)
		switch {
		case !errors.Is(err, hostdisk.ErrNoDisk):
			return disk, err
		case !imageapi.IsConflict(err):
			return nil, cmp.Or(reason, err)
		case !logged:
			log.Info("the command waits until a node has read the whole image and has checked its hash")
			logged = true
		}
		if err := pause.For(ctx, checkInterval); err != nil {
			return nil, err
		}
	}
}

// explainNoDisk returns the reason why an image has no disk. The search for it only says that there is none.
func explainNoDisk(ctx context.Context, nodes *hostdisk.Nodes, id string, err error) error {
	if imageapi.CodeOf(err) != imageapi.NotFound { // the nodes have refused the hold
		return err
	}
	s, lerr := nodes.Session(ctx)
	if lerr != nil {
		return lerr
	}
	if _, _, derr := s.ShowDisk(ctx, s.Endpoint, id); derr != nil {
		return derr
	}
	return &imageapi.Error{Code: imageapi.Failed, Msg: "the image can only be downloaded, because it is signed, encrypted or empty, or its disk looks like a file of another format", Err: err}
}

// printNextCommand prints the command that creates the disk of a guest. The guest waits up to an hour if this one ends.
func (c attachCmd) printNextCommand(out io.Writer) error {
	type object = map[string]any
	b, err := json.Marshal(object{"driver": "raw", "file": object{"driver": "nbd", "server": object{"type": "unix", "path": c.Socket}, "reconnect-delay": 3600}})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "qemu-img create -f qcow2 -F raw -b 'json:%s' guest.qcow2\n", b)
	return err
}
