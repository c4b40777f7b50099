package replicate

import (
	"fmt"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"
)

// keepKeys changes attributes so that the deletion of the copy deletes no encryption key. Two regions may share their
// key manager, and the original still needs the key.
func keepKeys(want imageapi.Record) {
	for _, key := range image.KeyProperties() {
		//mutate:false cmd/glimpse/commands.TestCopyNeverOrdersDeletionOfKey
		if key.Policy != "" && want[key.Policy] != nil {
			want[key.Policy] = image.KeepKey
		}
	}
}

// describeDependencies describes what the image needs from other services, and what a copy therefore lacks.
func (c Comparison) describeDependencies() (list []string) {
	if !c.inVolumes && imageapi.IsInVolumes(c.Source.Size(), c.Source.Text(image.VolumesProperty)) {
		list = append(list, imageapi.InVolumesText)
	}
	for _, key := range image.KeyProperties() {
		id := c.Source.Text(key.ID)
		if id == "" {
			continue
		}
		text := fmt.Sprintf("the copy depends on the original's encryption key %s, which is not copied", id)
		if key.Policy != "" && c.Source.Text(key.Policy) == image.DeleteKey {
			text += fmt.Sprintf(". Deleting the original deletes this key: first set %s=%s on the original",
				key.Policy, image.KeepKey)
		}
		list = append(list, text)
	}
	return list
}
