package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/sqlstore"
)

// GlanceCheck is the result of CheckGlance.
type GlanceCheck struct {
	Problems []string // problems that would prevent a start, or the use of a service
	Heads    []string // revisions of Glance's database schema
	Images   []string // problems with the data of images, such as missing stores
	Survey   string   // what was done to find Images
	InUse    []string // addresses of the node that are in use, probably by Glance

	Notes []string // such as the restorable images that the first node deletes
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
	r.Notes = append(describeScrubbing(ctx, c, db), suggestIndexes(ctx, db)...)
	places, err := parts.SurveyAlone(ctx, c, db)
	if err != nil {
		return err
	}
	for _, p := range places.Closed {
		r.Images = append(r.Images, p.Cause()+": "+p.Remedy)
	}
	r.Survey = describeSurvey(places)
	return nil
}
