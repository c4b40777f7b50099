// Package urlcipher encrypts the URLs of locations for the database, in the format of Glance.
package urlcipher

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"unicode/utf8"

	"glimpse/registry"
	"glimpse/registry/base/secret"
)

// maxURLBytes is the capacity of a column for URLs.
const maxURLBytes = 65535

// Cipher has the format of Glance's metadata_encryption_key: AES in CBC mode with a random initialization vector,
// in URL-safe base64. The zero value leaves URLs unchanged.
type Cipher struct{ block cipher.Block }

// New returns the cipher for a key of 16, 24 or 32 bytes. The key "" turns the encryption off.
func New(key string) (Cipher, error) {
	if key == "" {
		return Cipher{}, nil
	}
	b, err := aes.NewCipher([]byte(key))
	if err != nil {
		return Cipher{}, fmt.Errorf("sqlstore: the metadata encryption key has %d bytes, it must have 16, 24 or 32", len(key))
	}
	return Cipher{b}, nil
}

// HasKey reports whether Encrypt changes URLs.
func (u Cipher) HasKey() bool { return u.block != nil }

// Encrypt returns the text for the database. An empty URL stays empty.
func (u Cipher) Encrypt(url secret.Text) (string, error) {
	//mutate:true registry/sqlstore.TestURLsAreStoredEncrypted
	if u.block == nil || url == "" {
		return url.Reveal(), nil
	}
	b := make([]byte, aes.BlockSize, encryptedSize(len(url)))
	if _, err := rand.Read(b); err != nil {
		return "", err
	}
	b = append(append(b, url.Reveal()...), 0)
	pad := make([]byte, cap(b)-len(b))
	if err := fillNonZero(pad); err != nil {
		return "", err
	}
	b = append(b, pad...)
	cipher.NewCBCEncrypter(u.block, b[:aes.BlockSize]).CryptBlocks(b[aes.BlockSize:], b[aes.BlockSize:])
	text := base64.URLEncoding.EncodeToString(b)
	if err := registry.CheckText("Location", text, maxURLBytes); err != nil {
		return "", err
	}
	return text, nil
}

// encryptedSize adds the initialization vector, a zero byte and the padding.
func encryptedSize(n int) int { return aes.BlockSize + (n/aes.BlockSize+1)*aes.BlockSize }

// fillNonZero returns random padding. The last zero byte marks the end of the URL.
func fillNonZero(b []byte) error {
	if _, err := rand.Read(b); err != nil {
		return err
	}
	for i := range b {
		b[i] |= 1 // never 0
	}
	return nil
}

// Decrypt returns the URL for a text. Texts with "://" are not encrypted. Those of another key stay as they are: no
// store accepts them, and a write of the record does not change them.
func (u Cipher) Decrypt(text string) secret.Text {
	if u.block == nil || strings.Contains(text, "://") {
		return secret.Text(text)
	}
	b, err := base64.URLEncoding.DecodeString(text)
	if err != nil || len(b) < 2*aes.BlockSize || len(b)%aes.BlockSize != 0 {
		return secret.Text(text)
	}
	cipher.NewCBCDecrypter(u.block, b[:aes.BlockSize]).CryptBlocks(b[aes.BlockSize:], b[aes.BlockSize:])
	b = b[aes.BlockSize:]
	end := bytes.LastIndexByte(b, 0)
	if end < 0 || !utf8.Valid(b[:end]) || !bytes.Contains(b[:end], []byte("://")) {
		return secret.Text(text) // encrypted with another key
	}
	return secret.Text(b[:end])
}

// IsEncrypted reports whether a URL is the text of one that Decrypt could not decrypt.
func IsEncrypted(url secret.Text) bool {
	b, err := base64.URLEncoding.DecodeString(url.Reveal())
	return err == nil && len(b) >= 2*aes.BlockSize && len(b)%aes.BlockSize == 0
}
