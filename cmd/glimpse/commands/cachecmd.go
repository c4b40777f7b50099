package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"glimpse/cachestore/auditing"
	"glimpse/cmd/glimpse/commands/imagenames"
	"glimpse/cmd/glimpse/commands/progress"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

type cacheCmd struct {
	List   cacheList   `cmd:"" help:"List the images that the caches of all nodes have together, the images in the queue, and the pinned images."`
	Queue  cacheQueue  `cmd:"" help:"Queue images, so that a node reads them into the cache."`
	Pin    cachePin    `cmd:"" help:"Keep images in the disk caches, and queue them."`
	Unpin  cacheUnpin  `cmd:"" help:"Let the caches evict pinned images again."`
	Remove cacheRemove `cmd:"" help:"Remove images from the queue, and within seconds from the caches of all nodes."`
	Prune  cachePrune  `cmd:"" help:"Remove the cached data of deleted images from all nodes."`
	Verify cacheVerify `cmd:"" help:"Read the whole cache of a node, and replace damaged data, for example after a failure of its disk."`
}

// withCaches is like withSchema for commands that read the caches of all nodes.
func (f configFlags) withCaches(ctx context.Context, use storage.Use, fn func(*sqlstore.DB, opsapi.AllCaches) error) error {
	c, err := f.load()
	if err != nil {
		return err
	}
	return f.withSchema(ctx, use, func(db *sqlstore.DB) error {
		return fn(db, opsapi.AllCaches{Config: c, DB: db.Caches})
	})
}

// withUpstreamNode calls fn if the node is in front of another Image service. Then only the running node knows its cache.
func (f opsFlags) withUpstreamNode(ctx context.Context, fn func(*opsapi.Client) error) (found bool, err error) {
	c, err := f.load()
	if err != nil || c.Registry.Upstream == "" && c.File != "" && f.At == "" {
		return false, err
	}
	found = c.Registry.Upstream != ""
	err = f.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		if !found { // the node may have been started with --upstream
			if _, err := n.CachedImages(ctx); err != nil {
				return err
			}
		}
		found = true
		return fn(n)
	})
	if !found && (f.At == "" || errors.Is(err, opsapi.ErrUnknownCommand)) {
		return false, nil
	}
	return found, err
}

// withCacheOrders opens the database for pins and the queue. An earlier node may have left this database in the folder.
// That is only a warning, because a node with other ports may still use the database.
func (f configFlags) withCacheOrders(ctx context.Context, fn func(*sqlstore.DB) error) error {
	var loaded config.Config // the file may be a pipe, which a second read can't use
	open := func(c config.Config) (*sqlstore.DB, error) {
		loaded = c
		return openDatabase(ctx, c)
	}
	return f.callWithDB(open, prepared(ctx, storage.Writing, func(db *sqlstore.DB) error {
		err := fn(db) // first, because a frozen node must not delay the change
		//mutate:false TestCommandsNoticeFlagUpstreamOfRunningNode
		if runsWithUpstream(ctx, loaded) {
			fmt.Fprintln(os.Stderr, "warning: this command has no effect on the running node. "+
				"That node is in front of another Image service (--upstream), and does not use this database")
		}
		return err
	}))
}

type cacheQueue struct {
	configFlags
	Images []string `arg:"" name:"image" help:"Ids or names of the images."`
	Zones  []string `placeholder:"ZONE" help:"Read the images in each of these zones. Without it, one node of any zone reads them."`
}

func (c cacheQueue) Run(ctx context.Context, out io.Writer) error {
	return c.withCacheOrders(ctx, func(db *sqlstore.DB) error {
		if err := checkZones(ctx, db, c.Zones); err != nil {
			return err
		}
		return forEachActiveImage(ctx, out, db, "queued", c.Images, func(ctx context.Context, id string) error { return db.Caches.QueueImage(ctx, id, 0, c.Zones...) })
	})
}

// checkZones returns an error if a zone has no running node. The images would wait until it has one.
func checkZones(ctx context.Context, db *sqlstore.DB, zones []string) error {
	if len(zones) == 0 {
		return nil
	}
	nodes, err := db.Nodes.LiveNodes(ctx)
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, n := range nodes {
		known[n.Zone] = true
	}
	delete(known, "")
	if len(known) == 0 {
		return errors.New("no running node has a zone; set node.zone on the nodes, or omit --zones")
	}
	for _, zone := range zones {
		if !known[zone] {
			return fmt.Errorf("no node runs in the zone %q; the zones are: %s", zone, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		}
	}
	return nil
}

// forEachActiveImage calls fn for each id or name, and prints done with the id. It returns an error for each image without data.
func forEachActiveImage(ctx context.Context, out io.Writer, db *sqlstore.DB, done string, images []string, fn func(ctx context.Context, id string) error) error {
	var errs []error
	for _, what := range images {
		m, err := imagenames.Find(ctx, db, what)
		if err == nil && m.Status != image.Active {
			err = fmt.Errorf("image %s has the status %s; only active images can be cached", m.ID, m.Status)
		}
		if err == nil {
			err = fn(ctx, m.ID)
		}
		if err == nil {
			fmt.Fprintln(out, done, m.ID)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

type cachePin struct {
	configFlags
	Images []string `arg:"" name:"image" help:"Ids or names of the images."`
}

func (c cachePin) Run(ctx context.Context, out io.Writer) error {
	return c.withCacheOrders(ctx, func(db *sqlstore.DB) error {
		return forEachActiveImage(ctx, out, db, "pinned", c.Images, db.Caches.PinImage)
	})
}

type cacheUnpin struct {
	configFlags
	Images []string `arg:"" name:"image" help:"Ids or names of the images."`
}

func (c cacheUnpin) Run(ctx context.Context, out io.Writer) error {
	return c.withCacheOrders(ctx, func(db *sqlstore.DB) error {
		var errs []error
		for _, what := range c.Images {
			id, err := imagenames.FindIDToRemove(ctx, db, what)
			if err != nil {
				errs = append(errs, err)
				continue
			}
			found, err := db.Caches.UnpinImage(ctx, id)
			switch {
			case err != nil:
				errs = append(errs, err)
			case !found:
				errs = append(errs, fmt.Errorf("image %s is not pinned", id))
			default:
				//mutate:replace cmd/tests/compat.TestBehaviourMatchesLastRelease/caches "unpinned" => "released"
				fmt.Fprintln(out, "unpinned", id)
			}
		}
		return errors.Join(errs...)
	})
}

type cacheRemove struct {
	opsFlags
	Images []string `arg:"" optional:"" name:"image" help:"Ids or names of the images."`
	All    bool     `help:"Remove all images."`
}

func (c cacheRemove) Run(ctx context.Context, out io.Writer) error {
	if c.All == (len(c.Images) > 0) {
		return errors.New("name the images to remove, or use --all")
	}
	//mutate:false TestCommandsOnTheDatabaseTakeNames
	if slices.Contains(c.Images, "") { // below, it stands for all images
		return errors.New("the name of an image is empty")
	}
	if c.All {
		c.Images = []string{""}
	}
	if found, err := c.withUpstreamNode(ctx, func(n *opsapi.Client) error {
		missing, err := n.RemoveCachedImages(ctx, c.Images)
		if len(missing) > 0 {
			fmt.Fprintln(out, "not in the cache of this node:", usertext.Line(strings.Join(missing, ", ")))
		}
		if !c.All && len(missing) == len(c.Images) && !slices.ContainsFunc(missing, image.IsID) {
			fmt.Fprintln(out, "a node without a database knows no names; glimpse image list shows the ids")
		}
		if err == nil && len(missing) < len(c.Images) {
			fmt.Fprintln(out, "removed from the cache of this node")
		}
		return err
	}); found || err != nil {
		return err
	}
	return c.withSchema(ctx, storage.Writing, func(db *sqlstore.DB) error {
		var errs []error
		for _, id := range c.Images {
			var err error
			if !c.All {
				id, err = imagenames.FindIDToRemove(ctx, db, id)
			}
			if err == nil {
				_, err = db.Caches.UnqueueImages(ctx, id)
			}
			if err == nil {
				err = db.Caches.RemoveCachedImages(ctx, id)
			}
			switch {
			case err != nil:
				errs = append(errs, err)
			case id == "":
				fmt.Fprintln(out, "removed all images")
			default:
				fmt.Fprintln(out, "removed", id)
			}
		}
		return errors.Join(errs...)
	})
}

type cachePrune struct{ configFlags }

func (c cachePrune) Run(ctx context.Context, out io.Writer) error {
	return c.withCaches(ctx, storage.Writing, func(_ *sqlstore.DB, caches opsapi.AllCaches) error {
		p, err := caches.Prune(ctx)
		if err == nil {
			_, err = fmt.Fprintf(out, "removed the data of %d deleted images, %s\n", p.Count, humanize.IBytes(uint64(p.Bytes)))
		}
		return err
	})
}

type cacheVerify struct{ opsFlags }

// Run shows the progress of the verification. The node continues if this command is interrupted.
func (c cacheVerify) Run(ctx context.Context, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		v, err := n.VerifyCache(ctx)
		b := progress.NewBar(1, "verifying")
		backoff := pause.Backoff{First: 50 * time.Millisecond, Max: time.Second}
		for err == nil && v.Pending {
			if v.Total > 0 {
				b.ChangeMax64(v.Total)
				_ = b.Set64(min(v.Bytes, v.Total))
			}
			if err = backoff.Wait(ctx); err == nil {
				v, err = n.CacheVerification(ctx)
			}
		}
		_ = b.Finish()
		switch {
		case err != nil:
			return err
		case v == auditing.Progress{}:
			return errors.New("the node was restarted. It continues the verification; see glimpse service list")
		}
		r := v.Result
		fmt.Fprintf(out, "%s read, %s damaged: %d fetched again, %d left to the next reader\n", humanize.IBytes(uint64(v.Bytes)), pluralize(r.Repaired+r.Removed, "chunk"), r.Repaired, r.Removed)
		if v.Error != "" {
			return errors.New(v.Error)
		}
		return nil
	})
}
