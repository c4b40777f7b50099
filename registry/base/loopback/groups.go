package loopback

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	directoryTimeout = 3 * time.Second
	directoryMemory  = 10 * time.Second // so that an account can't start one program for each connection
)

// groups finds the groups of accounts.
type groups struct {
	turn    chan struct{} // holds one value while a call uses the other fields
	known   map[uint32][]string
	expires time.Time // of all entries
}

func newGroups() *groups { return &groups{turn: make(chan struct{}, 1)} }

// contains reports whether gid is the primary group or a supplementary group of an account.
func (g *groups) contains(ctx context.Context, gid, uid uint32) (bool, error) {
	var all []string
	u, err := user.LookupId(strconv.Itoa(int(uid)))
	if err == nil {
		all, err = u.GroupIds()
	}
	if err != nil {
		all, err = g.askDirectory(ctx, uid)
	}
	return slices.Contains(all, strconv.Itoa(int(gid))), err
}

// askDirectory finds accounts that /etc/passwd lacks, such as those of LDAP. A static binary can't load the modules
// for them.
func (g *groups) askDirectory(ctx context.Context, uid uint32) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, directoryTimeout)
	defer cancel()
	late := func() error { return fmt.Errorf("finding the groups of the user %d: %w", uid, ctx.Err()) }
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return nil, late()
	}
	if time.Now().After(g.expires) {
		g.known, g.expires = map[uint32][]string{}, time.Now().Add(directoryMemory)
	}
	if all, ok := g.known[uid]; ok {
		return all, nil
	}
	id := exec.CommandContext(ctx, "id", "-G", strconv.Itoa(int(uid)))
	id.WaitDelay = directoryTimeout
	out, err := id.Output()
	if ctx.Err() != nil {
		return nil, late()
	}
	// An unknown account has no groups. Neither has an account in a container without the program.
	if _, isUnknown := errors.AsType[*exec.ExitError](err); err != nil && !isUnknown && !errors.Is(err, exec.ErrNotFound) {
		return nil, fmt.Errorf("finding the groups of the user %d: %w", uid, err)
	}
	g.known[uid] = strings.Fields(string(out))
	return g.known[uid], nil
}
