package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// GlanceCheck is the result of CheckGlance.
type GlanceCheck struct {
	Problems []string // problems that would prevent a start, or the use of a service
	Heads    []string // revisions of Glance's database schema
	Images   []string // problems with the data of images, such as missing stores
	InUse    []string // addresses of the node that are in use, probably by Glance

	Scrubbing []string // notes about the restorable images that the first node deletes
}

// CheckGlance examines the services of a Glance that the configuration will replace. It changes nothing,
// except that it creates and deletes a small object in each writable store that is not a folder.
func (p Parts) CheckGlance(ctx context.Context, c config.Config, log *slog.Logger) (r GlanceCheck) {
	var all interface{ Unwrap() []error }
	if errors.As(p.checkListeners(ctx, c), &all) {
		for _, err := range all.Unwrap() {
			if errors.Is(err, syscall.EADDRINUSE) {
				r.InUse = append(r.InUse, err.Error())
			} else {
				r.add(err)
			}
		}
	}
	r.add(p.CheckMachine(ctx, c))
	r.add(checkFolders(c))
	r.add(p.checkServices(ctx, c, log, new(ServiceTests)))
	if err := r.checkImages(ctx, p, c); err != nil {
		r.add(fmt.Errorf("registry.url: %w", err))
	}
	return r
}

// add appends the lines of a joined error.
func (r *GlanceCheck) add(err error) {
	if err == nil {
		return
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if !slices.Contains(r.Problems, line) {
			r.Problems = append(r.Problems, line)
		}
	}
}

// checkImages compares the stores of the configuration with those that the images in the database use.
func (r *GlanceCheck) checkImages(ctx context.Context, parts Parts, c config.Config) error {
	if path, ok := sqlstore.SQLitePath(c.Registry.URL.Reveal()); ok {
		if _, err := os.Stat(path); err != nil { // the error of OpenDatabase is about a database of Glimpse
			return err
		}
	}
	db, err := parts.OpenDatabase(ctx, c, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer db.Close()
	if r.Heads, _, err = db.Version(ctx); err != nil {
		return err
	}
	if len(r.Heads) == 0 {
		return errors.New("the database has no tables of Glance")
	}
	r.Scrubbing = describeScrubbing(ctx, c, db)
	missing, err := diagnosis.FindUnconfiguredStores(ctx, c, db)
	if err != nil {
		return err
	}
	for _, id := range missing {
		r.Images = append(r.Images, fmt.Sprintf("images use the store %q, which the configuration lacks: their data gets 503. Add the store, or let Glance copy these images to another one", id))
	}
	if err := r.checkSchemes(ctx, c, db); err != nil {
		return err
	}
	return r.checkFiles(ctx, parts, c, db)
}

// checkSchemes finds locations without a store id whose URLs belong to no configured store.
func (r *GlanceCheck) checkSchemes(ctx context.Context, c config.Config, db *sqlstore.DB) error {
	kinds := map[string][]string{"cinder": {"cinder"}, "vmware": {"vsphere"}}
	for _, kind := range open.Types() {
		kinds[kind] = open.Schemes(kind)
	}
	for _, keys := range c.Stores {
		delete(kinds, fmt.Sprint(keys["type"]))
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		var prefixes []string
		for _, scheme := range kinds[kind] {
			prefixes = append(prefixes, scheme+"://")
		}
		urls, err := db.LocationURLs(ctx, prefixes, "", 1)
		if err != nil {
			return err
		}
		if len(urls) > 0 {
			r.Images = append(r.Images, fmt.Sprintf("images are in a store of the type %s, and the configuration has none: their data gets 503", kind))
		}
	}
	return nil
}

// sampledFiles is the number of images whose files are searched in a folder.
const sampledFiles = 20

// checkFiles finds images in folders that the configuration lacks, and unmounted folders, which lack their newest images.
func (r *GlanceCheck) checkFiles(ctx context.Context, parts Parts, c config.Config, db *sqlstore.DB) error {
	var owners []func(backends.Locator) bool
	stores := diagnosis.DecodeStores(c)
	for _, id := range slices.Sorted(maps.Keys(stores)) {
		f, ok := stores[id].Driver.(*open.File)
		if !ok {
			continue
		}
		owners = append(owners, f.Owns())
		for _, p := range f.Paths {
			names, err := parts.FilesIn(ctx, db, p.Path, sampledFiles)
			if err != nil {
				return err
			}
			exists := func(name string) bool { _, err := os.Stat(filepath.Join(p.Path, name)); return err == nil }
			if len(names) > 0 && !slices.ContainsFunc(names, exists) {
				r.Images = append(r.Images, fmt.Sprintf("stores.%s: %s contains none of the images that the database has there: mount the folder, or start this node on the machine that has it", id, p.Path))
			}
		}
	}
	urls, err := db.LocationURLs(ctx, []string{"file://", "filesystem://"}, "", sampledFiles)
	isElsewhere := func(url image.Secret) bool {
		return !slices.ContainsFunc(owners, func(owns func(backends.Locator) bool) bool { return owns(backends.NewLocator(url.Reveal())) })
	}
	if len(owners) > 0 && slices.ContainsFunc(urls, isElsewhere) {
		r.Images = append(r.Images, "images are in folders that no store of the type file has: check the paths of these stores")
	}
	return err
}
