package checksums

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/importing/fetch"
	"glimpse/registry/image"
)

// maxFile limits a list, a signature and a keyring, in bytes. Debian's largest keyring has 30 MB.
const maxFile = 64 << 20

// signatureEndings are those of Ubuntu, Debian, openSUSE and Rocky, and Flatcar.
var signatureEndings = []string{".gpg", ".sign", ".asc", ".sig"}

// Lookup returns the hash of the file with this name. list is a URL or a path. keyring is the path of the keys that may have
// signed the list, or "" to accept any list. signer describes the key.
func Lookup(ctx context.Context, list, keyring, name string) (hash image.FileHash, signer string, err error) {
	web := fetch.NewForUser()
	defer web.Close()
	text, err := read(ctx, web, list, "")
	if err != nil {
		return "", "", fmt.Errorf("can't read the list of checksums: %w", err)
	}
	//mutate:true TestOnlySignedTextCounts
	if keyring == "" {
		hash, err = find(withoutSignature(text), name)
		return hash, "", err
	}
	keys, err := readKeyring(keyring)
	if err != nil {
		return "", "", fmt.Errorf("--keyring: %w", err)
	}
	signed, err := keys.verifyInline(text)
	if errors.Is(err, errNotInline) {
		signed, err = keys.verifyBeside(text, func(ending string) ([]byte, error) { return read(ctx, web, list, ending) })
	}
	if err != nil {
		return "", "", err
	}
	//mutate:replace TestOnlySignedTextCounts signed.text => text
	hash, err = find(signed.text, name)
	return hash, signed.by, err
}

// verifyBeside tries the files beside a list until one proves it. Some servers answer every name with a web page.
func (k keyring) verifyBeside(list []byte, read func(ending string) ([]byte, error)) (signedText, error) {
	var refused, unreadable error
	for _, ending := range signatureEndings {
		file, err := read(ending)
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) && imageapi.CodeOf(err) != imageapi.Failed {
				unreadable = fmt.Errorf("can't read the signature of the list of checksums: %w", err)
			}
			continue
		}
		signed, err := k.verifyInline(file) // Flatcar's .asc is a signed copy of the list
		if errors.Is(err, errNotInline) {
			signed, err = k.verifyDetached(list, file)
		}
		if err == nil {
			return signed, nil
		}
		if !errors.Is(err, errNoSignature) {
			refused = err
		}
	}
	switch {
	case refused != nil:
		return signedText{}, refused
	case unreadable != nil:
		return signedText{}, unreadable
	}
	return signedText{}, imageapi.Errorf(imageapi.WrongData, "the list of checksums has no signature, neither inline nor in a file "+
		"with its name and one of the endings %s", strings.Join(signatureEndings, ", "))
}

// read returns the file at a URL or a path, after it has added an ending to the name.
func read(ctx context.Context, web *fetch.Client, at, ending string) ([]byte, error) {
	u, err := url.Parse(at)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" {
		return readFile(at + ending)
	}
	if u.Path += ending; u.RawPath != "" {
		u.RawPath += ending
	}
	var text []byte
	f, err := web.Get(ctx, u.String(), fetch.Options{DetectsCut: true})
	if err == nil {
		defer f.Body.Close()
		text, err = readAll(f.Body)
	}
	return text, imageapi.DownloadError(err)
}

func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readAll(f)
}

func readAll(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxFile+1))
	if len(text) > maxFile {
		return nil, fmt.Errorf("the file has more than %d MiB", maxFile>>20)
	}
	return text, err
}
