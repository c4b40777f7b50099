package commands

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/mount"
	"glimpse/registry/base/settings"
)

type mountCmd struct {
	apiFlags
	// Folder has no type: a check of the path by a new worker would wait for the worker itself.
	Folder     string        `arg:"" help:"Nova's image cache, usually /var/lib/nova/instances/_base."`
	Data       string        `default:"/var/lib/glimpse/disks" help:"Folder for the data of the images."`
	MaxSize    settings.Size `help:"Limit for the data of the images, such as 200GiB (default: no limit)." placeholder:"SIZE"`
	MaxRate    settings.Size `help:"Limit for the data that no guest waits for, per second (default: no limit)." placeholder:"SIZE"`
	NovaConfig string        `default:"/etc/nova/nova.conf" help:"Nova's settings. Also its login, unless --os-cloud, --endpoint or OS_* variables are set."`
	User       []string      `default:"libvirt-qemu,qemu" help:"Users that may read the images, besides root and the owner of the folder: the user of qemu."`
}

// Run serves the folder until it is unmounted.
func (c mountCmd) Run(ctx context.Context) error {
	if isBelow(c.Data, c.Folder) {
		return imageapi.Errorf(imageapi.Usage, "--data must not be in the folder that is mounted")
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	m := mount.Config{Dir: c.Folder, NovaConfig: c.NovaConfig, Log: log}
	m.OpenDisks = func() (mount.Disks, error) {
		if len(m.Users) == 0 {
			log.Warn("qemu can't read the images, because no user of --user exists; set the name or the number of the user of qemu", "users", c.User)
		}
		for name, size := range map[string]settings.Size{"--max-size": c.MaxSize, "--max-rate": c.MaxRate} {
			if size > 0 && size < 1<<10 { // an error would stop the guests of a running mount
				log.Warn("the limit is very small; add a unit, such as MiB or GiB", "flag", name, "bytes", int64(size))
			}
		}
		nodes, err := c.diskNodes(log)
		if err != nil {
			return nil, err
		}
		login := c.login()
		login.Ask = nil
		login.Warn = onlyNew(func(text string) { log.Warn("the login differs from its settings", "reason", text) })
		nodes.Login = func(ctx context.Context) (*imageapi.Session, error) {
			s, err := c.logIn(ctx, login, log)
			// Each failure leads to a new login, so a wrong certificate must not be enough to end TLS.
			login.KeepsTLS = login.KeepsTLS || err == nil && strings.HasPrefix(s.Endpoint, "https:")
			return s, err
		}
		store, err := hostdisk.Open(hostdisk.Config{Folder: c.Data, MaxSize: int64(c.MaxSize), CompletionRate: int64(c.MaxRate), Source: nodes, Log: log})
		if err == nil {
			store.Publish()
		}
		return hostDisks{store}, err
	}
	for _, name := range c.User {
		uid, err := strconv.ParseUint(name, 10, 32)
		if u, lookupErr := user.Lookup(name); err != nil && lookupErr == nil {
			uid, err = strconv.ParseUint(u.Uid, 10, 32)
		}
		if err == nil { // Debian and Red Hat have different names for the user of qemu
			//mutate:replace cmd/tests/systest/clients.TestOnlyUsersOfFlagReadMountedDisk uint32(uid) => uint32(uid), uint32(uid+1)
			m.Users = append(m.Users, uint32(uid))
		}
	}
	err := mount.Run(ctx, m)
	if e, ok := errors.AsType[*exec.ExitError](err); ok && e.Exited() {
		os.Exit(e.ExitCode()) // the process that serves the folder has printed the reason
	}
	return err
}

// onlyNew passes each text on once, because the login is repeated during an outage. It remembers only 100 texts.
func onlyNew(warn func(string)) func(string) {
	seen := map[string]bool{} // only one login runs at a time
	return func(text string) {
		if len(seen) > 100 {
			clear(seen)
		}
		if !seen[text] {
			seen[text] = true
			warn(text)
		}
	}
}

// logIn reads Nova's login again each time, because its password, its CA and its addresses can change.
func (c mountCmd) logIn(ctx context.Context, l imageapi.Login, log *slog.Logger) (s *imageapi.Session, err error) {
	if cmp.Or(l.Cloud, l.Endpoint, os.Getenv("OS_CLOUD"), os.Getenv("OS_AUTH_URL"), os.Getenv("OS_IMAGE_ENDPOINT")) == "" {
		s, err = imageapi.OpenAsNova(ctx, c.NovaConfig, l)
	} else {
		s, err = imageapi.Open(ctx, l)
	}
	if err != nil {
		return nil, err
	}
	if ok, err := s.ServesDisks(ctx, s.Endpoint); !ok && imageapi.CodeOf(err) != imageapi.Unreachable {
		log.Error("this Image API can't offer images before their data has arrived, so Nova downloads them; "+
			"it must be a Glimpse node, and allow the extensions /glimpse/v1/**", "endpoint", s.Endpoint)
	}
	return s, nil
}

func isBelow(path, folder string) bool {
	path, errPath := filepath.Abs(path)
	folder, errFolder := filepath.Abs(folder)
	return errors.Join(errPath, errFolder) == nil && strings.HasPrefix(path+"/", strings.TrimRight(folder, "/")+"/")
}

// hostDisks converts the types of hostdisk.Store.
type hostDisks struct{ *hostdisk.Store }

func (d hostDisks) Find(ctx context.Context, sha1 string) (mount.Disk, error) {
	disk, err := d.Store.Find(ctx, sha1)
	if err != nil {
		return nil, err
	}
	return disk, nil
}
