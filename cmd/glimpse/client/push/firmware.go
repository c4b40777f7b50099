package push

import (
	"context"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
)

// firmwareProperty makes Nova boot a guest with UEFI instead of a BIOS.
const firmwareProperty = "hw_firmware_type"

// runWithFirmware gives the disk of an OVA the firmware that it needs, unless the user has chosen one.
func (r *Request) runWithFirmware(
	ctx context.Context, run func(context.Context) (imageapi.Image, string, error),
) (imageapi.Image, string, error) {
	if !r.needsUEFI || r.Attributes[firmwareProperty] != nil {
		return run(ctx)
	}
	r.Attributes[firmwareProperty] = "uefi"
	m, proof, err := run(ctx)
	if err == nil {
		r.addNote("the OVA needs UEFI, so the image has %s=uefi", firmwareProperty)
	}
	if imageapi.CodeOf(err) != imageapi.NotAllowed || !strings.Contains(err.Error(), firmwareProperty) {
		return m, proof, err
	}
	delete(r.Attributes, firmwareProperty) // the service has created no image
	r.addWarning("the OVA needs UEFI, but the cloud protects the property for that; "+
		"ask an admin to set %s=uefi", firmwareProperty)
	return run(ctx)
}
