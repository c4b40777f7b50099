package unpack

import (
	"bytes"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

func TestFormatIsDetectedFromContent(t *testing.T) {
	for _, c := range []struct {
		want string
		head []byte
	}{
		{"raw", nil},
		{"raw", compressible(HeadSize)},
		{"raw", withMagic(510, "\x55\xaa")},
		{"qcow2", withMagic(0, "QFI\xfb\x00\x00\x00\x03")},
		{"iso", append(withMagic(32769, "CD001"), make([]byte, 4096)...)},
		{"vhdx", withMagic(0, "vhdxfile")},
	} {
		if got, err := DetectFormat(c.head); err != nil || got != c.want {
			t.Errorf("%s was detected as %s, %v", c.want, got, err)
		}
	}
}

func TestFilesWithoutDiskAreRefused(t *testing.T) {
	encodings := []encoding.Encoding{encoding.Nop, unicode.UTF8BOM}
	for _, order := range []unicode.Endianness{unicode.BigEndian, unicode.LittleEndian} {
		encodings = append(encodings, unicode.UTF16(order, unicode.UseBOM))
	}
	for text, want := range map[string]string{
		"\r\n<!DOCTYPE html>" + strings.Repeat("<p>", HeadSize): "web page",
		"<!-- login --><form>":                                           "web page",
		"<Error><Code>AccessDenied</Code></Error>":                       "XML",
		`{"message": "Zugriff verweigert"}`:                              "JSON",
		"version https://git-lfs.github.com/spec/v1\noid sha256:4d7a2\n": "Git LFS",
		"Forbidden":                     "error message",
		"error code: 1020":              "error message",
		"The file has moved elsewhere.": "a text",
		"\r\n":                          "a text",
	} {
		for _, e := range encodings {
			file, _ := e.NewEncoder().Bytes([]byte(text))
			expect(t, "a.raw", file, nil, want)
			expect(t, "a.img.gz", gz(t, file), nil, want)
			if want != "a text" && want != "JSON" {
				expect(t, "download", file, nil, want)
			}
		}
	}
	disk := compressible(1000)
	expect(t, "a.iso", []byte("d8:announce3:url4:infod6:pieces1:\x00ee"), nil, "torrent")
	expect(t, "a.img", nil, nil, "is empty")
	expect(t, "a.raw", []byte("404 page not found\x00\n"), nil, "error message")
	expect(t, "a.raw", []byte("403: Zugriff f\xfcr alle gesperrt"), nil, "error message")
	expect(t, "a.raw.gz", gz(t, nil), nil, "is empty")
	expect(t, "a.qcow2", disk, nil, "has the format raw")
	expect(t, "a.QCOW2.gz", gz(t, disk), nil, "has the format raw")
	expect(t, "a.gz", disk, nil, "is no archive")
}

func TestTestDataIsAccepted(t *testing.T) {
	for name, file := range map[string][]byte{
		"hello.raw": []byte("hello world\n"), "yes.raw": bytes.Repeat([]byte("y\n"), 512), "x.raw": bytes.Repeat([]byte("x"), 1000),
		"script": []byte("#!/bin/sh\necho a b c\n"), "zeros.img": make([]byte, 10240), "a-flat.vmdk": compressible(1000),
	} {
		expect(t, name, file, file, "")
	}
}

// Erased flash memory and patterns of tests have no control characters either.
func TestDataWithFewCharactersIsNoText(t *testing.T) {
	erased := bytes.Repeat([]byte{0xff}, 2*HeadSize)
	for name, disk := range map[string][]byte{
		"flash":   append([]byte("board rev 2"), erased...),
		"pattern": bytes.Repeat([]byte{0xaa, 0x55}, HeadSize),
		"beef":    bytes.Repeat([]byte{0xde, 0xad, 0xbe, 0xef}, HeadSize),
		"eeprom":  append([]byte("board rev 2"), erased[:245]...),
	} {
		expect(t, name+".img", disk, disk, "")
		if len(disk) > HeadSize {
			expectOfMembers(t, disk, "", entry{name, disk})
			o := Options{Name: name + ".img.gz", Limits: testLimits}
			if !PacksDisk(t.Context(), bytes.NewReader(gz(t, disk)), o) {
				t.Errorf("%s: the archive has no disk", name)
			}
		}
	}
}
