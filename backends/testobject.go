package backends

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"time"
	"uuid"
)

// testTimeout is longer than the default timeouts of the drivers, whose errors say more.
const testTimeout = 40 * time.Second

// NewTestKey returns the key of a test object. The key looks like that of an upload, so the sweeper and glimpse db check find the
// object after a crash.
func NewTestKey() (key, token string) {
	random := make([]byte, 16)
	_, _ = rand.Read(random) // never fails
	token = hex.EncodeToString(random)
	return uuid.New().String() + "-" + token, token
}

// writeTestObject writes an object and removes it. answers reports that the store has answered a read before.
func writeTestObject(ctx context.Context, s Store, size int64, log *slog.Logger) (answers bool, err error) {
	ctx, cancel := context.WithTimeout(AsProbe(ctx), testTimeout)
	defer cancel()
	key, _ := NewTestKey()
	w, err := s.Create(ctx, key, size)
	if err != nil {
		return false, err
	}
	defer func() { _ = w.Cancel() }() // if Cancel fails, the sweeper removes the data
	at := w.Locator().AsOwn()
	question, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	_, err = s.Stat(question, at)
	if question.Err() != nil { // in a silent store, Cancel would delay the stop of the node
		return false, question.Err()
	}
	answers = errors.Is(err, ErrNotFound)
	if _, err := io.CopyN(w, rand.Reader, size); err != nil { // no store can compress this data
		return answers, err
	}
	_, err = w.Commit(ctx)
	removal, cancel := context.WithTimeout(context.WithoutCancel(ctx), questionTimeout)
	defer cancel()
	if left := s.Delete(removal, at); left != nil && err == nil { // a failed commit may have created the object, too
		log.Warn("a test object could not be removed from the store", "key", key, "error", left)
	}
	return answers, err
}
