package file

import (
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Mode is the permissions of new files in octal notation, as in Glance. If it is 0 or less, the umask decides.
type Mode fs.FileMode

// UnmarshalYAML parses the digits as octal, even without a leading 0. But Helm and Ansible read 0640 as a number, and
// write 416. So a number that can be such a result counts in the base in which it is a usual mode.
func (m *Mode) UnmarshalYAML(n *yaml.Node) error {
	octal, err := strconv.ParseInt(strings.TrimPrefix(n.Value, "0o"), 8, 32)
	decimal, _ := strconv.ParseInt(n.Value, 10, 32)
	switch {
	//mutate:false backends/open.TestNoModeIsReadInTheWrongBase
	case n.ShortTag() == "!!int" && decimal > 0 && decimal <= 0o777 && n.Value[0] != '0':
		isOctal := err == nil && isUsualMode(octal)
		if isOctal == isUsualMode(decimal) {
			return fmt.Errorf(`the number %s is unclear, because tools such as Helm turn 0%o into it. `+
				`Write the mode in quotes, such as "0640"`, n.Value, decimal)
		}
		if !isOctal {
			octal = decimal
		}
	case err != nil || octal > 0o777:
		return fmt.Errorf("%q is not a mode such as 0640", n.Value)
	case octal > 0 && octal&0o400 == 0:
		return fmt.Errorf("with %q the node can't read its own files", n.Value)
	}
	*m = Mode(max(octal, 0))
	return nil
}

// isUsualMode reports whether the owner can read, nobody has a right that the owner lacks, and each writer can read.
func isUsualMode(mode int64) bool {
	owner, group, others := mode>>6, mode>>3&7, mode&7
	writers, readers := mode&0o222, mode&0o444
	return owner&4 != 0 && (group|others)&^owner == 0 && (writers<<1)&^readers == 0
}

// Form describes valid values.
func (Mode) Form() string { return "a mode such as 0640" }
