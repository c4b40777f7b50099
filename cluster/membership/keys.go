package membership

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/renameio/v2"
	"github.com/hashicorp/memberlist"
)

// keyring holds the gossip keys and the name of their file. The file has one key a line, in
// base64, of 16, 24 or 32 bytes. The first key encrypts, all keys decrypt.
type keyring struct {
	file     string
	ring     *memberlist.Keyring
	changing chan struct{} // holds one value while the file and the keys change
}

var errNoKeyring = errors.New("gossip has no keys: set cluster.keyring_file on all nodes and restart them")

// NewKey returns a random gossip key in the format of the keyring file.
func NewKey() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b) // never fails
	return base64.StdEncoding.EncodeToString(b)
}

func openKeyring(file string) (*keyring, error) {
	all, err := readKeyFile(file)
	if err != nil {
		return nil, err
	}
	r, err := memberlist.NewKeyring(all, all[0])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return &keyring{file: file, ring: r, changing: make(chan struct{}, 1)}, nil
}

// CheckKeyFile returns an error if a node can't start with this keyring file.
func CheckKeyFile(file string) error {
	_, err := openKeyring(file)
	return err
}

// readKeyFile returns at least one key. Its errors contain no text of the file, because that
// could be a key.
func readKeyFile(file string) ([][]byte, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("gossip keys: %w", err)
	}
	var all [][]byte
	for i, line := range strings.Split(string(b), "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		key, err := parseKey(line)
		if err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", file, i+1, err)
		}
		all = append(all, key)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s holds no key", file)
	}
	return all, nil
}

func parseKey(text string) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || memberlist.ValidateKey(key) != nil {
		return nil, errors.New("not a gossip key: 16, 24 or 32 bytes in base64")
	}
	return key, nil
}

// replaceKeys replaces the keys in memory. It adds the new keys before it uses one, and
// stops using a key before it removes it, so no message is lost.
func (k *keyring) replaceKeys(all [][]byte) error {
	for _, key := range all {
		if err := k.ring.AddKey(key); err != nil {
			return err
		}
	}
	if err := k.ring.UseKey(all[0]); err != nil {
		return err
	}
	for _, key := range k.ring.GetKeys() {
		if !slices.ContainsFunc(all, func(a []byte) bool { return bytes.Equal(a, key) }) {
			if err := k.ring.RemoveKey(key); err != nil {
				return err
			}
		}
	}
	return nil
}

// updateFile changes the keys in the file and then in memory. change receives all keys, and
// the key of text with its index, or -1.
func (k *keyring) updateFile(ctx context.Context, text string, change func(all [][]byte, at int, key []byte) ([][]byte, error)) error {
	if k == nil {
		return errNoKeyring
	}
	key, err := parseKey(strings.TrimSpace(text))
	if err != nil {
		return err
	}
	select {
	case k.changing <- struct{}{}:
		defer func() { <-k.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	all, err := readKeyFile(k.file)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all, func(a []byte) bool { return bytes.Equal(a, key) })
	if all, err = change(all, at, key); err != nil {
		return err
	}
	var out strings.Builder
	for _, a := range all {
		out.WriteString(base64.StdEncoding.EncodeToString(a) + "\n")
	}
	if err := renameio.WriteFile(k.file, []byte(out.String()), 0o600); errors.Is(err, syscall.EROFS) {
		return fmt.Errorf("%s is on a read-only file system. Change the file at its source, such as a Secret of Kubernetes: the node notices "+
			"the change. The file has one key in each line, and the first key encrypts. See docs/kubernetes.md", k.file)
	} else if err != nil {
		return fmt.Errorf("gossip keys: %w", err)
	}
	return k.replaceKeys(all)
}

// AddKey adds a key for decryption, also to the keyring file. To rotate keys without losing
// messages, run each step on all nodes before the next one: add the new key, use it, remove
// the old one.
func (m *Members) AddKey(ctx context.Context, key string) error {
	return m.keyring.updateFile(ctx, key, func(all [][]byte, at int, key []byte) ([][]byte, error) {
		if at >= 0 {
			return all, nil
		}
		//mutate:replace TestKeyRotationLosesNoMembers append(all, key) => append([][]byte{key}, all...)
		return append(all, key), nil
	})
}

// UseKey encrypts all messages with this key from now on. The key must have been added.
func (m *Members) UseKey(ctx context.Context, key string) error {
	return m.keyring.updateFile(ctx, key, func(all [][]byte, at int, key []byte) ([][]byte, error) {
		if at < 0 {
			return nil, errors.New("this node does not have the key: add it on all nodes first")
		}
		return slices.Insert(slices.Delete(all, at, at+1), 0, key), nil
	})
}

// RemoveKey removes a key. The key that encrypts can't be removed.
func (m *Members) RemoveKey(ctx context.Context, key string) error {
	return m.keyring.updateFile(ctx, key, func(all [][]byte, at int, _ []byte) ([][]byte, error) {
		switch {
		case at == 0:
			return nil, errors.New("the key is in use: make another key the first one on all nodes, then remove this one")
		case at < 0:
			return all, nil
		}
		return slices.Delete(all, at, at+1), nil
	})
}

// Keys returns a fingerprint of each gossip key. The first one encrypts.
func (m *Members) Keys() []string {
	if m.keyring == nil {
		return nil
	}
	var names []string
	for _, k := range m.keyring.ring.GetKeys() {
		sum := sha256.Sum256(k)
		names = append(names, hex.EncodeToString(sum[:6]))
	}
	return names
}

// ReloadKeys reads the keyring file again. After an error the current keys stay in use.
func (m *Members) ReloadKeys(ctx context.Context) error {
	if m.keyring == nil {
		return nil
	}
	select {
	case m.keyring.changing <- struct{}{}:
		defer func() { <-m.keyring.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	all, err := readKeyFile(m.keyring.file)
	if err != nil {
		return err
	}
	return m.keyring.replaceKeys(all)
}

// watchKeys reloads the file when it changes, until ctx ends.
func (m *Members) watchKeys(ctx context.Context) {
	if m.keyring == nil {
		return
	}
	var last os.FileInfo
	failed := ""
	tick := time.Tick(cmp.Or(m.config.keyPollInterval, defaultKeyPollInterval))
	for {
		now, err := os.Stat(m.keyring.file)
		if err == nil && (last == nil || !now.ModTime().Equal(last.ModTime()) || now.Size() != last.Size()) {
			err = m.ReloadKeys(ctx)
			last = now
			if err == nil {
				m.log.InfoContext(ctx, "loaded gossip keys", "keys", m.Keys())
			}
		}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			failed = ""
		case err.Error() != failed:
			failed = err.Error()
			m.log.WarnContext(ctx, "gossip keys not changed: the keyring file is invalid", "error", err)
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}
