package commands

import (
	"context"
	"fmt"
	"io"
	"strings"

	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/usertext"
)

type directRetryCmd struct{ opsFlags }

func (c directRetryCmd) Run(ctx context.Context, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		silent, err := n.RetryDirect(ctx)
		if err != nil {
			return err
		}
		if len(silent) > 0 {
			return fmt.Errorf("these nodes did not answer; repeat the command when they run: %s", usertext.Line(strings.Join(silent, ", ")))
		}
		_, err = fmt.Fprintln(out, "the next downloads try the nodes again; glimpse top shows the result")
		return err
	})
}
