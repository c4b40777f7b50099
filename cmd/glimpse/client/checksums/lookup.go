package checksums

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"glimpse/backends/httpread"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/image"
)

// Query asks for the hash of a file.
type Query struct {
	List     string   // URL or path
	Keyrings []string // URLs or paths of the keys that may have signed the list; none: any list is accepted
	URL      string   // of the file, or ""
	Path     string   // of a local file, or ""
	// Warn gets a sentence for each doubt about the result. It can be nil.
	Warn func(text string)
}

// search is a Query in progress.
type search struct {
	Query
	web *fetch.Client
}

func (q Query) warnf(format string, args ...any) {
	if q.Warn != nil {
		q.Warn(fmt.Sprintf(format, args...))
	}
}

// Lookup returns the hash of the file. signer describes the key that has signed the list.
func Lookup(ctx context.Context, q Query) (hash image.FileHash, signer string, err error) {
	s := search{q, fetch.NewForUser()}
	defer s.web.Close()
	at, err := parsePlace(q.List)
	if err != nil {
		return "", "", fmt.Errorf("--checksums: %w", err)
	}
	keys, err := s.readKeyrings(ctx)
	if err != nil {
		return "", "", fmt.Errorf("--keyring: %w", err)
	}
	text, target, err := s.readList(ctx, at)
	if err != nil {
		return "", "", fmt.Errorf("can't read the list of checksums: %w", err)
	}
	if len(text) == 0 {
		return "", "", imageapi.Errorf(imageapi.Usage, "the list of checksums is empty")
	}
	//mutate:true TestOnlySignedTextCounts
	if len(q.Keyrings) == 0 {
		hash, err = s.find(ctx, withoutSignature(text), at)
		return hash, "", err
	}
	signed, err := keys.verifyInline(text)
	if errors.Is(err, errNotInline) {
		signed, err = s.verifyBeside(ctx, keys, text, slices.Compact([]place{at, target}))
	}
	if err != nil {
		return "", "", err
	}
	if signed.ahead > 0 {
		s.warnf("the clock of this machine is at least %s behind the clock of the signer", signed.ahead)
	}
	//mutate:replace TestOnlySignedTextCounts signed.text => text
	hash, err = s.find(ctx, signed.text, at)
	return hash, signed.by, err
}

// signatureEndings are those of Ubuntu, Debian, openSUSE and Rocky, and Flatcar.
var signatureEndings = []string{".gpg", ".sign", ".asc", ".sig"}

// verifyBeside tries the files beside the places of a list until one proves it. Some servers answer every name with a web page.
func (s search) verifyBeside(ctx context.Context, k keyring, list []byte, places []place) (signedText, error) {
	var refused, unreadable error
	var foreign string
	for i, at := range places {
		for _, ending := range signatureEndings {
			file, _, err := s.read(ctx, at.withEnding(ending), fetch.Options{DetectsCut: true})
			if err != nil {
				if i == 0 && !isMissing(err) { // the target of a redirect is often a signed URL, and answers others with any error
					unreadable = fmt.Errorf("can't read the signature of the list of checksums: %w", err)
				}
				continue
			}
			signed, err := k.verifyInline(file) // Flatcar's .asc is a signed copy of the list
			if errors.Is(err, errNotInline) {
				signed, err = k.verifyDetached(list, file)
			} else if err == nil && !slices.Equal(parse(signed.text), parse(list)) {
				s.warnf("the list of checksums differs from its signed copy with the ending %s; only the copy counts, and it may be old", ending)
			}
			if err == nil {
				return signed, nil
			}
			if errors.Is(err, errNoSignature) {
				foreign = "; the file with the ending " + ending + " is no valid OpenPGP signature"
			} else {
				refused = err
			}
		}
	}
	switch {
	case refused != nil:
		return signedText{}, refused
	case unreadable != nil:
		return signedText{}, unreadable
	}
	return signedText{}, imageapi.Errorf(imageapi.WrongData, "the list of checksums has no signature, neither inline nor in a file "+
		"with its name and one of the endings %s%s", strings.Join(signatureEndings, ", "), foreign)
}

// isMissing accepts each final refusal of a server, because S3 answers 403 for a missing file.
func isMissing(err error) bool {
	var byProxy httpread.ProxyError
	return errors.Is(err, fs.ErrNotExist) || imageapi.CodeOf(err) == imageapi.Failed && !errors.As(err, &byProxy)
}
