package node

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"glimpse/backends"
	"glimpse/proxy/farstore"
	"glimpse/proxy/origin"

	"github.com/google/uuid"
)

// StoreReport describes a store apart from its errors.
type StoreReport = farstore.CheckReport

// newProbeKey returns the key of a test object. With the key of an image, the sweeper and glimpse db check find the object of
// a killed check.
func newProbeKey() (key, token string) {
	random := make([]byte, 16)
	_, _ = rand.Read(random) // never fails
	token = hex.EncodeToString(random)
	return uuid.NewString() + "-" + token, token
}

// checkUnfinished counts the unfinished uploads. In a writable store, it begins and cancels an upload meanwhile, because
// the description and the removal of an upload can need rights of their own.
func checkUnfinished(ctx context.Context, st origin.Store, r *StoreReport) (err error) {
	key, token := newProbeKey()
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
func checkList(ctx context.Context, s backends.Store, r *StoreReport) {
	err := backends.List(ctx, s, func(string, backends.Locator) error { return errFound })
	if err != nil && !errors.Is(err, errFound) && !errors.Is(err, errors.ErrUnsupported) {
		r.Warnings = append(r.Warnings, "glimpse db check can't list the store: "+err.Error())
	}
}
