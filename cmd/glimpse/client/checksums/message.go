package checksums

import (
	"bytes"
	"io"

	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// openMessage returns the text and the signatures in a file of gpg --sign, with or without --armor.
func openMessage(file []byte) (text, signatures []byte, ok bool) {
	groups := splitKeys(unarmor(file)[0])
	if len(groups) > 0 && groups[0][0].Tag == compressedTag {
		groups = splitKeys(contentOf(groups[0][0]))
	}
	if len(groups) != 1 {
		return nil, nil, false
	}
	var found bytes.Buffer
	for _, p := range groups[0] {
		switch p.Tag {
		case literalTag:
			text = contentOf(p)
		case signatureTag:
			_ = p.Serialize(&found) // a buffer accepts all data
		}
	}
	return text, found.Bytes(), text != nil && found.Len() > 0
}

// contentOf returns the data in a compressed or a literal packet, or nil if it is damaged or too large.
func contentOf(p *packet.OpaquePacket) []byte {
	var body io.Reader
	switch parsed, _ := p.Parse(); parsed := parsed.(type) {
	case *packet.Compressed:
		body = parsed.Body
	case *packet.LiteralData:
		body = parsed.Body
	default:
		return nil
	}
	content, err := readAll(body)
	if err != nil {
		return nil
	}
	return content
}

// isSignature reports whether a file is a detached signature.
func isSignature(file []byte) bool {
	groups := splitKeys(unarmor(file)[0])
	return len(groups) > 0 && groups[0][0].Tag == signatureTag
}
