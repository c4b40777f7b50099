package commands

import (
	"fmt"
	"io"
)

type versionCmd struct{}

func (versionCmd) Run(out io.Writer) error {
	_, err := fmt.Fprintln(out, "glimpse", version)
	return err
}
