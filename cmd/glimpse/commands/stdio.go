package commands

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"

	"github.com/alecthomas/kong"
	"golang.org/x/sys/unix"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/bounded"
)

// dashMeaning says what "-" means as the value of an argument or a flag.
type dashMeaning int

const (
	dashIsText    dashMeaning = iota // the value is no path
	dashIsInput                      // the command gets the path of a copy of standard input
	dashIsStream                     // the command itself reads standard input, or writes to standard output
	dashIsDefault                    // the command writes to standard output if the value is missing
	dashIsRefused                    // a folder, a socket, or a file that must show later changes
)

// dashMeanings has the paths by their names. In addition, each value of the type existingfile is dashIsInput.
var dashMeanings = map[string]dashMeaning{
	"path": dashIsInput, "file": dashIsStream, "key": dashIsStream, "output": dashIsDefault,
	"dir": dashIsRefused, "folder": dashIsRefused, "data": dashIsRefused, "socket": dashIsRefused,
	"config-dir": dashIsRefused, "nova-config": dashIsRefused, "keyring": dashIsRefused, "checksums": dashIsRefused,
}

func meaningOfDash(v *kong.Value) dashMeaning {
	if v.Tag.Type == "existingfile" {
		return dashIsInput
	}
	return dashMeanings[v.Name]
}

// maxInput limits the memory for a copy of standard input, in bytes.
const maxInput = 1 << 30

// resolveDashes gives each "-" of a command line its meaning. So no command creates or reads a file with this name.
func resolveDashes(parsed *kong.Context, in *os.File) error {
	var inputs []reflect.Value
	keyFromInput := false
	for _, v := range valuesOf(parsed) {
		for _, dash := range findDashes(v.Target) {
			switch meaningOfDash(v) {
			case dashIsInput:
				inputs = append(inputs, dash)
			case dashIsDefault:
				dash.SetString("")
			case dashIsRefused:
				return imageapi.Errorf(imageapi.Usage, "%s can't be standard input or output. For a path with the name -, write ./-", v.ShortSummary())
			case dashIsStream:
				keyFromInput = keyFromInput || v.Name == "key"
			case dashIsText:
			}
		}
	}
	switch {
	case len(inputs) == 0:
		return nil
	case len(inputs) > 1 || keyFromInput:
		return imageapi.Errorf(imageapi.Usage, "only one value can come from standard input")
	}
	inputs[0].SetString(config.StandardInput)
	return keepInput(in)
}

// valuesOf returns the arguments and flags of the selected command.
func valuesOf(parsed *kong.Context) (all []*kong.Value) {
	for n := parsed.Selected(); n != nil; n = n.Parent {
		all = append(all, n.Positional...)
		for _, f := range n.Flags {
			all = append(all, f.Value)
		}
	}
	return all
}

// findDashes returns the value if it is "-", or these elements of a list.
func findDashes(v reflect.Value) (found []reflect.Value) {
	if v.Kind() == reflect.String && v.String() == "-" {
		return []reflect.Value{v}
	}
	if v.Kind() == reflect.Slice {
		for i := range v.Len() {
			found = append(found, findDashes(v.Index(i))...)
		}
	}
	return found
}

// keepInput replaces standard input by a copy, which commands can read several times, also after an exec. The copy is
// in memory, because keys and backups from a pipe must not reach a disk.
func keepInput(in io.Reader) error {
	fd, err := unix.MemfdCreate("standard input", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("copy standard input: %w", err)
	}
	kept := os.NewFile(uintptr(fd), "standard input")
	defer kept.Close()
	n, err := bounded.Copy(kept, in, maxInput)
	switch {
	case errors.Is(err, bounded.ErrTooLarge):
		return imageapi.Errorf(imageapi.Usage, "standard input is larger than 1 GiB: write the data to a file, and name this file")
	case err != nil:
		return fmt.Errorf("copy standard input: %w", err)
	//mutate:false TestDashIsRefusedWhereItHasNoClearMeaning
	case n == 0: // an empty configuration would be valid
		return imageapi.Errorf(imageapi.Usage, "standard input is empty: check the command before the pipe")
	}
	if _, err := kept.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return unix.Dup3(fd, unix.Stdin, 0)
}
