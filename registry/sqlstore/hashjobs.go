package sqlstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

const hashQueue = engine.TablePrefix + "hashing"

// AddHashJob adds a job.
func (db *Hashes) AddHashJob(ctx context.Context, imageID string, wait time.Duration) (j registry.Job, err error) {
	if err := registry.CheckText("id", imageID, engine.IDLength); err != nil {
		return j, err
	}
	err = db.write(ctx, "add hash job", func(w *writer) error {
		j = w.addHashJob(imageID, wait)
		return nil
	})
	return j, err
}

func (w *writer) addHashJob(imageID string, wait time.Duration) registry.Job {
	j := registry.Job{Queue: hashQueue, ImageID: imageID, Token: engine.NewToken()}
	now, us := w.db.dialect.CurrentTime(), wait.Microseconds()
	w.Exec("INSERT INTO "+hashQueue+" (image_id, token, tries, due) VALUES (?, ?, 0, "+now+" + ?)"+
		w.db.dialect.OnDuplicateKey("image_id", "token = ?, tries = 0, due = "+now+" + ?"), imageID, j.Token, us, j.Token, us)
	return j
}

// ClaimHashJob returns the oldest job that is due.
func (db *Hashes) ClaimHashJob(
	ctx context.Context, hold time.Duration, except ...string,
) (j registry.Job, ok bool, err error) {
	and, args := "", engine.AppendStrings(nil, except)
	if len(except) > 0 {
		and = " AND COALESCE((SELECT owner FROM images WHERE id = image_id), '') NOT" + engine.InList(except)
	}
	if due, err := db.pool.IsTrue(ctx, "claim hash job", db.hasDueJob(hashQueue, and), args...); !due {
		return j, false, err
	}
	err = db.write(ctx, "claim hash job", func(w *writer) error {
		if j, ok = w.claimJob(hashQueue, hold, and, args...); ok {
			j.Project = w.Value("SELECT MAX(owner) FROM images WHERE id = ?", j.ImageID).String
		}
		return nil
	})
	return j, ok && err == nil, err
}

var errReplaced = errors.New("the data of the image was replaced")

// SaveHashes stores the results that still fit.
func (db *Hashes) SaveHashes(ctx context.Context, results []registry.HashedData) (refused []error, err error) {
	err = db.write(ctx, "save hashes", func(w *writer) error {
		refused = make([]error, len(results))
		for i, h := range results {
			if refused[i], err = w.saveHashedData(h); err != nil {
				return err
			}
		}
		return nil
	})
	return refused, err
}

// saveHashedData returns refused if it has written nothing because the result no longer fits.
func (w *writer) saveHashedData(h registry.HashedData) (refused, err error) {
	c := h.Content
	if err := checkActivation(registry.Activation{HashAlgo: c.Algo, HashValue: c.Hash, Key: c.Key}); err != nil {
		return err, nil
	}
	old, err := w.lockImage(h.ImageID)
	switch {
	case image.KindOf(err) == image.NotFound:
		return err, nil
	case err != nil:
		return nil, err
	}
	hasLocation := func(m image.Image) bool {
		return slices.ContainsFunc(m.Locations, func(l image.Location) bool { return l.ID == c.LocationID })
	}
	p, pinned, err := w.db.queryPin(w.Ctx, w, c.LocationID)
	if err != nil {
		return nil, err
	}
	// The location may be a new one with the row id of a purged one.
	//mutate:false TestConformance/sqlite/.*manifests
	if !pinned || !hasLocation(old.Image) || p.Size != c.Size || p.Validator != h.Validator {
		return errReplaced, nil
	}
	old.keepsTime = h.KeepsTime
	m, err := w.changeImage(old, h.Update)
	var own engine.CallbackError
	switch {
	case errors.As(err, &own): // changeImage has written nothing
		return own.Err, nil
	case err != nil || !hasLocation(m):
		return nil, err
	case h.Corrupt:
		w.Exec("UPDATE glimpse_location SET bad = ? WHERE location_id = ?", true, c.LocationID)
	default:
		w.facts().insertContent(c, h.Segments)
	}
	return nil, nil
}
