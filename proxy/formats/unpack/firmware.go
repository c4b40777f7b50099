package unpack

import (
	"bytes"
	"encoding/xml"
	"io"
	"strings"

	"glimpse/registry/base/usertext"
)

// maxDescription is the part of an OVF file that counts. Licences in several languages can precede the hardware.
const maxDescription = 8 << 20

// readFirmware calls FoundUEFI if a member is the description of a guest that boots with UEFI.
func (l *listing) readFirmware(m member) error {
	if l.FoundUEFI == nil || endingOf(m.name) != "ovf" {
		return nil
	}
	text, err := io.ReadAll(io.LimitReader(m.reader(), maxDescription))
	if err == nil && namesUEFI(usertext.Decode(text)) {
		l.FoundUEFI()
	}
	return err
}

// namesUEFI knows the elements of VMware and of VirtualBox. The OVF standard has none for the firmware.
func namesUEFI(ovf []byte) bool {
	d := xml.NewDecoder(bytes.NewReader(bytes.ToValidUTF8(ovf, nil))) // the names that count are ASCII
	d.Strict, d.CharsetReader = false, func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	for {
		token, err := d.RawToken()
		if err != nil {
			return false
		}
		element, _ := token.(xml.StartElement)
		values := map[string]string{}
		for _, a := range element.Attr {
			values[a.Name.Local] = strings.ToLower(a.Value)
		}
		switch element.Name.Local {
		case "Config", "ExtraConfig":
			if values["key"] == "firmware" && values["value"] == "efi" {
				return true
			}
		case "Firmware": // EFI, EFI32, EFI64 or EFIDUAL
			if strings.HasPrefix(values["type"], "efi") {
				return true
			}
		}
	}
}
