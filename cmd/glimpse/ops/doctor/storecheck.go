package doctor

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/farstore"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
)

// probeSize is the size of the test object: more than a chunk, and no multiple of the block size.
const probeSize = 5<<20 + 3

// readSize is the number of bytes that the check reads back.
const readSize = 1 << 20

// storeCheckTime limits the check of a store.
const storeCheckTime = 2 * time.Minute

// IsWritable reports whether CheckStore can write an object to the store, and delete it again.
func IsWritable(st origin.Store) bool {
	return !st.ReadOnly && !st.Backend.Caps().ReadOnly && !backends.KeepsData(st.Backend)
}

// FindImage returns the data of a few images that this node should be able to read in a store.
type FindImage func(ctx context.Context, store string) ([]backends.Locator, error)

// CheckStore counts unfinished uploads. Then it writes, reads and deletes an object, or reads an image if it can't write.
func CheckStore(ctx context.Context, st origin.Store, find FindImage) (r farstore.CheckReport, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeCheckTime)
	defer cancel()
	if far, ok := backends.As[*farstore.Store](st.Backend); ok {
		r, err = far.Check(ctx)
		r.Unfinished = cmp.Or(r.Unfinished, "unknown")
		return r, err
	}
	r.Unfinished = "unknown"
	if st.Backend.Caps().Pending {
		if err := checkUnfinished(ctx, st, &r); err != nil {
			return r, err
		}
	}
	if IsWritable(st) {
		err = roundTrip(ctx, st.Backend)
	} else {
		err = readAnyImage(ctx, st, find)
	}
	if err == nil {
		checkList(ctx, st.Backend, &r)
		checkVersions(ctx, st, &r)
		r.Parents = countParents(ctx, st.Backend)
	}
	return r, err
}

// errFound ends a search.
var errFound = errors.New("found")

// searchError is an error of the database, and says nothing about the store.
type searchError struct{ error }

func (e searchError) Unwrap() error { return e.error }

// readAnyImage blames the store only if no image can be read.
func readAnyImage(ctx context.Context, st origin.Store, find FindImage) error {
	found, err := find(ctx, st.ID)
	if err != nil {
		return searchError{err}
	}
	var reads []func(context.Context) ([]byte, error)
	for _, at := range found {
		reads = append(reads, func(ctx context.Context) ([]byte, error) {
			data, _, err := readPart(ctx, st.Backend, at, 0)
			return data, err
		})
	}
	if len(reads) > 0 {
		_, err = pause.FirstAnswer(ctx, time.Second, reads, func(error) bool { return false })
	}
	return err
}

// checkUnfinished counts the unfinished uploads. In a writable store, it begins and cancels an upload meanwhile, because
// the description and the removal of an upload can need rights of their own.
func checkUnfinished(ctx context.Context, st origin.Store, r *farstore.CheckReport) (err error) {
	key, token := backends.NewTestKey()
	if IsWritable(st) {
		w, cerr := st.Backend.Create(ctx, key, probeSize)
		if cerr != nil {
			return fmt.Errorf("create: %w", cerr)
		}
		defer func() {
			if cerr := w.Cancel(); cerr != nil && err == nil {
				err = fmt.Errorf("cancel: %w", cerr)
			}
		}()
		if _, err := w.Write(nil); err != nil {
			return fmt.Errorf("write: %w", err)
		}
	}
	n := 0
	err = st.Backend.Pending(ctx, func(at backends.Locator, _ time.Time) error {
		if !strings.Contains(at.Reveal(), token) {
			n++
		}
		return nil
	})
	switch {
	case err == nil:
		r.Unfinished = strconv.Itoa(n)
	case !errors.Is(err, errors.ErrUnsupported):
		return err
	case IsWritable(st):
		r.Warnings = append(r.Warnings, "the parts of an upload stay in the store if its node crashes: "+err.Error())
	}
	return nil
}

// checkList reads the beginning of the list of objects.
func checkList(ctx context.Context, s backends.Store, r *farstore.CheckReport) {
	err := backends.List(ctx, s, func(string, backends.Locator) error { return errFound })
	if err != nil && !errors.Is(err, errFound) && !errors.Is(err, errors.ErrUnsupported) {
		r.Warnings = append(r.Warnings, "glimpse db check can't list the store: "+err.Error())
	}
}

// checkVersions follows the deletion of the test object.
func checkVersions(ctx context.Context, st origin.Store, r *farstore.CheckReport) {
	if s, ok := backends.As[backends.VersionKeeper](st.Backend); ok && IsWritable(st) {
		if text := s.DescribeVersions(ctx); text != "" {
			r.Warnings = append(r.Warnings, text)
		}
	}
}

// readPart reads up to readSize bytes of an object. It also returns the size of the object, or -1 if that is unknown.
func readPart(ctx context.Context, s backends.Store, at backends.Locator, off int64) (data []byte, size int64, err error) {
	//mutate:delete cmd/glimpse/node.TestDoctorsReadsCountNowhere
	ctx = backends.WithPurpose(ctx, backends.PurposeAudit) // no client needs the data, so it must not lower the savings
	info, err := s.Stat(ctx, at)
	if err != nil {
		return nil, -1, fmt.Errorf("stat: %w", err)
	}
	r, err := s.Open(ctx, at, info.Validator, off, min(max(info.Size-off, 1), readSize))
	if err != nil {
		return nil, info.Size, fmt.Errorf("read: %w", err)
	}
	defer r.Close()
	if data, err = io.ReadAll(io.LimitReader(r, readSize+1)); err != nil {
		err = fmt.Errorf("read: %w", err)
	}
	return data, info.Size, err
}

func roundTrip(ctx context.Context, s backends.Store) error {
	data := make([]byte, probeSize)
	_, _ = rand.Read(data) // never fails
	key, _ := backends.NewTestKey()
	return withObject(ctx, s, key, data, func(at backends.Locator) error { return readBack(ctx, s, at, data) })
}

// withObject writes a test object, calls use, and deletes the object.
func withObject(ctx context.Context, s backends.Store, key string, data []byte, use func(backends.Locator) error) error {
	w, err := s.Create(ctx, key, int64(len(data)))
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	if _, err := w.Write(data); err != nil {
		return errors.Join(fmt.Errorf("write: %w", err), w.Cancel())
	}
	at, err := w.Commit(ctx)
	if err != nil {
		err = errors.Join(fmt.Errorf("commit: %w", err), w.Cancel())
		if derr := deleteObject(ctx, s, w.Locator()); derr != nil && !errors.Is(derr, backends.ErrNotFound) {
			err = errors.Join(err, derr) // the commit may have succeeded without an answer
		}
		return err
	}
	return errors.Join(use(at), deleteObject(ctx, s, at))
}

// deleteObject deletes the test object, also after the end of ctx, and checks that it is gone.
func deleteObject(ctx context.Context, s backends.Store, at backends.Locator) error {
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeCheckTime)
	defer cancel()
	if err := s.Delete(after, at); err != nil {
		return fmt.Errorf("delete: %w", err)
	}
	switch _, err := s.Stat(after, at); {
	case errors.Is(err, backends.ErrNotFound):
		return nil
	case err != nil:
		return fmt.Errorf("stat after the deletion: %w", err)
	}
	return errors.New("the object still exists after its deletion")
}

func readBack(ctx context.Context, s backends.Store, at backends.Locator, data []byte) error {
	off := len(data) / 2
	got, size, err := readPart(ctx, s, at, int64(off))
	switch {
	case size != int64(len(data)) && size >= 0:
		return fmt.Errorf("stat: the size is %d bytes, but %d were written", size, len(data))
	case err == nil && !bytes.Equal(got, data[off:off+readSize]):
		return errors.New("read: the data differs from what was written")
	}
	return err
}
