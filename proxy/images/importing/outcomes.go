package importing

import (
	"context"
	"errors"
	"strings"

	"glimpse/proxy/images/operations"
	"glimpse/proxy/reports/history"
	"glimpse/registry"
	"glimpse/registry/image"
)

// executeForHistory runs the steps of a job. A task that only waits for copies is no transfer: each copy has its own entry.
func (s *Service) executeForHistory(ctx context.Context, j *job, cancel context.CancelCauseFunc) error {
	var entry *history.Entry
	p := j.parameters()
	if !isLight(j.TaskRun) {
		entry = s.cfg.History.Begin(history.Transfer{
			Kind: history.Import, Image: j.ImageID, Project: j.Owner, User: j.UserID, RequestID: j.RequestID, Target: strings.Join(p.stores, ","),
		})
	}
	ctx = entry.Attach(ctx)
	entry.CountWith(&j.copied)
	err := s.outlast(ctx, j, cancel)
	result := history.Result{Outcome: history.Complete}
	if !errors.Is(err, errParked) {
		result.Outcome, result.Err = outcomeOf(ctx, err), err
	}
	//mutate:false cmd/glimpse/commands.TestOnlyFaultsOfServiceTurnStatusFromGreen
	if result.Outcome == history.Failed && p.method != GlanceDirect && errors.As(err, new(sourceError)) {
		result.Outcome = history.Refused // the user has named this server
	}
	entry.NameImage(j.imageName)
	entry.End(result)
	return err
}

// outcomeOfCopy counts a dead source on the server of a user as the user's mistake.
func (s *Service) outcomeOfCopy(ctx context.Context, m image.Image, err error) string {
	outcome := outcomeOf(ctx, err)
	isSource := !operations.IsWriteError(err) && !errors.As(err, new(*registry.DatabaseOutage))
	if outcome == history.Failed && isSource && s.cfg.Stores.IsUsers(m) {
		return history.Refused
	}
	return outcome
}

// outcomeOf judges an import or a copy.
func outcomeOf(ctx context.Context, err error) string {
	switch kind := image.KindOf(err); {
	case err == nil:
		return history.Complete
	case ctx.Err() != nil, errors.Is(err, errUnwanted), errors.Is(err, errOtherWish):
		return history.Abandoned
	case kind == image.Internal, kind == image.Unavailable, operations.IsStoreFull(err):
		return history.Failed
	}
	return history.Refused
}
