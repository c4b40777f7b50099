// Package invitation makes and reads the file with which a machine becomes a node of a cluster.
//
// Make takes the configuration of a node or of "glimpse adopt", and removes what belongs to one machine or to other zones.
// It adds the files that the configuration names, the gossip keys, and a certificate for a new node id. Configure adapts
// the result to the machine of the new node, and Installer writes it there.
//
//   - The key of the CA, and the TLS keys of the inviting machine, never enter an invitation.
//   - An invitation from a trial makes a trial. No setting changes that.
//   - The checksum and the expiry prevent mistakes. Whoever reads the file knows its secrets, also after the expiry.
package invitation

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"go.yaml.in/yaml/v3"

	"glimpse/registry/base/usertext"
)

// MaxSize limits an invitation, in bytes.
const MaxSize = 16 << 20

// header begins the first line. The checksum of all other lines follows.
const header = "# Invitation to a Glimpse cluster. It contains secrets. Don't edit it. Format 1, checksum "

// Invitation is all that one node needs. It contains secrets.
type Invitation struct {
	Cluster string    `yaml:"cluster"`
	Name    string    `yaml:"name"`
	ID      string    `yaml:"id"`
	Expires time.Time `yaml:"expires"`
	Trial   bool      `yaml:"trial"`
	// StoreZones are the zones that have stores. The stores in Config depend on whether the node is in one of them.
	StoreZones []string `yaml:"store_zones"`
	Config     string   `yaml:"config"`
	// Files has the files that Config names below filesMark. The names of folders end with a slash.
	Files map[string]string `yaml:"files"`
	// Sources has the original path of each file or folder, by its name in Files. It may be empty.
	Sources map[string]string `yaml:"sources,omitempty"`
	CA      string            `yaml:"ca"`
	Cert    string            `yaml:"cert"`
	Key     string            `yaml:"key"`
	// HTTPS has the content of Request.HTTPSFile. It may be empty.
	HTTPS string `yaml:"https,omitempty"`
	// GossipKeys must be the last value of the file: it ends with exactly one line feed, which Decode can restore.
	GossipKeys string `yaml:"gossip_keys"`

	// Serial differs between any two invitations. Decode sets it.
	Serial string `yaml:"-"`
}

func checksum(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])
}

// Encode returns the content of the file.
func (v *Invitation) Encode() ([]byte, error) {
	body, err := yaml.Marshal(v)
	if err != nil {
		return nil, err
	}
	text := append([]byte(header+checksum(body)+"\n"), body...)
	if len(text) > MaxSize {
		return nil, errTooLarge
	}
	return text, nil
}

var errTooLarge = fmt.Errorf("the files that the configuration names have more than %d MiB", MaxSize>>20)

// ErrExpired comes with the invitation.
var ErrExpired = errors.New("the invitation expired")

// Decode returns the invitation in a file, if it is complete and has not expired. Errors contain nothing of the file.
func Decode(text []byte, now time.Time) (*Invitation, error) {
	const space = " \t\r\n"
	text = bytes.ReplaceAll(usertext.Decode(text), []byte("\r\n"), []byte("\n")) // YAML escapes a CR in a value
	first, body, _ := bytes.Cut(bytes.TrimLeft(text, space), []byte("\n"))
	sum, ok := bytes.CutPrefix(first, []byte(header))
	if !ok {
		return nil, errors.New("this is no invitation that this version can read; glimpse cluster invite writes one")
	}
	v := &Invitation{Serial: string(sum)}
	if checksum(body) != v.Serial { // editors and deployment tools change the end of a file
		body = append(bytes.TrimRight(body, space), '\n')
	}
	//mutate:replace TestChangedInvitationIsRefused checksum(body) != v.Serial || =>
	if checksum(body) != v.Serial || yaml.Unmarshal(body, v) != nil {
		return nil, errors.New("the invitation is incomplete or was changed; copy it again, and change keys with --set")
	}
	for name := range v.Files {
		//mutate:false TestFilesOfInvitationStayInTheirFolder
		if !filepath.IsLocal(name) {
			return nil, errors.New("the invitation names a file outside of its folder")
		}
	}
	//mutate:false TestExpiredInvitationIsRefused
	if !now.Before(v.Expires) {
		return v, fmt.Errorf("%w at %s; delete it, and run glimpse cluster invite again", ErrExpired, v.Expires.Format(time.RFC3339))
	}
	return v, nil
}
