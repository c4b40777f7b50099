package imageapi

import "strings"

// InVolumesText tells users what a download or a copy lacks if IsInVolumes is true.
const InVolumesText = "the image has no data of its own, but points to volumes or their snapshots in Cinder " +
	"(block_device_mapping). Their data is not copied"

// IsInVolumes reports whether an image is the snapshot of a server with a boot volume. mapping is the value of
// image.VolumesProperty.
func IsInVolumes(size int64, mapping string) bool {
	return size == 0 && strings.Trim(mapping, "[] ") != ""
}
