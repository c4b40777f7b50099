package storage

import (
	"context"
	"errors"
	"slices"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// CheckConsistency compares the database with the stores and the caches; see package consistency.
func (a *Admin) CheckConsistency(ctx context.Context, deleteUnused bool, found func(consistency.Problem)) (consistency.Result, error) {
	restored, err := a.DB.Settings.IsRestored(ctx)
	if err != nil {
		return consistency.Result{}, err
	}
	c := consistency.Checker{
		Registry: checkedRegistry{a.DB.Inventory, a.DB.Audits, a.DB.Uploads, a.DB.Deletions},
		Stores:   a.Stores(), NodeID: a.Resolver.Reach().Node, IsElsewhere: a.Resolver.IsOnOtherNode,
		DeleteUnused: deleteUnused, Found: found,
		CountUnusedCached: opsapi.AllCaches{Config: a.owner.Config, DB: a.DB.Caches}.CountUnused, Restored: restored,
		CheckName: a.findNameProblem, IsFar: a.Resolver.IsFar,
		Clustered: a.owner.Config.IsClustered(), MayDelete: a.Deleter.Twins().MayDelete, HasNewRecord: a.hasNewRecord,
	}
	records, err := a.DB.Settings.CheckRecords(ctx, ReadTrace(a.owner.Config))
	if err != nil {
		return consistency.Result{}, err
	}
	if c.RecordsAreGone = records.AreGone; c.RecordsAreGone {
		lost := diagnosis.LostRecords
		found(consistency.Problem{What: lost.Cause, Where: "database", Action: lost.Remedy})
	}
	result, err := c.Run(ctx)
	return result, errors.Join(err, a.reportOnlyCopies(ctx, found))
}

func (a *Admin) hasNewRecord(ctx context.Context, l registry.ImageLocation) (bool, error) {
	m, err := a.DB.Images.Get(ctx, l.ImageID)
	if image.KindOf(err) == image.NotFound {
		return false, nil
	}
	//mutate:false TestFailedReadOfRecordIsNoVerdict
	if err != nil {
		return false, err
	}
	return a.Resolver.HasNewRecord(ctx, m, l.Location)
}

func (a *Admin) findNameProblem(ctx context.Context, imageID, store string) (consistency.NameProblem, error) {
	r, err := a.Copier.FindNameWarning(ctx, imageID, store)
	return consistency.NameProblem{What: r.Problem, Action: r.Action, IsUnknown: r.IsUnknown}, err
}

// reportOnlyCopies reports the images on nodes that don't run. If no node runs, the operator has stopped the cluster.
func (a *Admin) reportOnlyCopies(ctx context.Context, found func(consistency.Problem)) error {
	if !a.owner.Config.IsClustered() {
		return nil
	}
	live, err := a.DB.Nodes.LiveNodes(ctx)
	if err != nil || len(live) == 0 {
		return err
	}
	search := consistency.OnlyCopies{Registry: a.DB.Inventory, Stores: a.Stores()}
	for _, n := range live {
		search.Running = append(search.Running, n.ID)
	}
	only, err := search.OnAbsentNodes(ctx)
	names := map[string]string{}
	for _, o := range only {
		if names[o.Node] == "" {
			names[o.Node] = DescribeNode(ctx, a.DB, o.Node)
		}
		found(consistency.Problem{
			What: "the only copy of an image is on node " + names[o.Node] + ", which does not run", Where: o.Store, ImageID: o.ImageID,
			Action: "start this node, or run on its machine: glimpse store copy --all --from " + o.Store + " --to STORE",
		})
	}
	return err
}

// IsOnOtherDatabase reports whether the running node of this configuration knows that the nodes use different databases.
func (a *Admin) IsOnOtherDatabase(ctx context.Context) bool {
	c, err := opsapi.NewClient(a.owner.Config, opsapi.Credentials{})
	if err != nil || !a.owner.Config.IsClustered() {
		return false
	}
	defer c.Close()
	r, _ := c.Report(ctx) // a stopped node knows nothing
	return slices.ContainsFunc(r.Problems, func(p status.Problem) bool { return p.Kind == diagnosis.OtherDatabase })
}

// checkedRegistry implements consistency.Registry.
type checkedRegistry struct {
	*sqlstore.Inventory
	*sqlstore.Audits
	*sqlstore.Uploads
	*sqlstore.Deletions
}
