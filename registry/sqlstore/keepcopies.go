package sqlstore

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// This file decides which copies the rules of stores still owe. A rule never brings back a copy that somebody has removed.
// Two things show a removal:
//
//   - A row in glimpse_keep_copies says that the store has had the image. The row outlives purges of Glance's tables.
//   - The deleted row of a location shows a removal by a Glance or an earlier version, also from the time before the rule.
//
// An import also removes locations: the staged data, and its copies after a failure. These removals don't count.

// importLockProperty names the task of a running import.
const importLockProperty = "os_glance_import_task"

// taskEndSlack is the time that may pass between the end of a task and the last change of its image.
const taskEndSlack = 2 * time.Second

// SetKeepRules makes each later change of a record apply the rules.
func (db *Keeping) SetKeepRules(rules registry.KeepRules) { db.keepRules.Store(&rules) }

func (db *core) hasKeepRules() bool {
	rules := db.keepRules.Load()
	return rules != nil && (*rules).HasRules()
}

// keepWork is a plan with the writes that carry it out. The lists contain ids of stores.
type keepWork struct {
	copies                    []registry.RuleCopy
	note, addJobs, removeJobs []string
}

// PlanCopies returns the copies that the rules want of each image.
func (db *Keeping) PlanCopies(ctx context.Context, rules registry.KeepRules, images []image.Image) (plans []registry.RulePlan, err error) {
	defer db.pool.Observe("plan copies")()
	work, err := db.planCopies(ctx, db.pool, rules, images)
	for _, k := range work {
		//mutate:replace TestOutdatedPlansAreApplied +len(k.removeJobs) =>
		plans = append(plans, registry.RulePlan{Copies: k.copies, Outdated: len(k.note)+len(k.addJobs)+len(k.removeJobs) > 0})
	}
	return plans, db.pool.Wrap(ctx, "plan copies", err)
}

// ApplyKeepRules carries out the plan of one image. A deleted image needs nothing.
func (db *Keeping) ApplyKeepRules(ctx context.Context, rules registry.KeepRules, imageID string) error {
	err := db.write(ctx, "apply keep rules", func(w *writer) error {
		r, err := w.lockImage(imageID)
		if err == nil {
			w.applyKeepRules(rules, r.Image)
		}
		return err
	})
	//mutate:true TestFailedQueryOfCopiesIsNoEmptyAnswer
	if image.KindOf(err) == image.NotFound {
		return nil
	}
	return err
}

// keepAfterChange applies the rules to a changed image. It sends no statement for an image that no rule matches.
func (w *writer) keepAfterChange(before, after image.Image) {
	rules := w.db.keepRules.Load()
	if rules != nil && len((*rules).WantedStores(before))+len((*rules).WantedStores(after)) > 0 {
		w.applyKeepRules(*rules, after)
	}
}

// noteRemovedCopies notes the stores from which a user has removed the image, also for rules that don't exist yet.
func (w *writer) noteRemovedCopies(before, after image.Image) {
	rules := w.db.keepRules.Load()
	//mutate:replace TestChangesOfRecordsApplyRules || after.DeletedAt != nil =>
	if rules == nil || after.DeletedAt != nil || before.Status != image.Active && before.Status != image.Deactivated {
		return
	}
	for _, l := range before.Locations {
		if slices.ContainsFunc(after.Locations, func(o image.Location) bool { return o.ID == l.ID }) {
			continue
		}
		//mutate:replace TestChangesOfRecordsApplyRules && !hasCopy(*rules, after, store) =>
		if store := (*rules).StoreOf(l); registry.CheckText("Store", store, 64) == nil && store != "" && !hasCopy(*rules, after, store) {
			w.noteCopy(after, store)
			w.keepAfterChange(before, after)
		}
	}
}

// noteCopy stores that a store has had an image. The time of creation tells the image from a later one with the same id.
func (w *writer) noteCopy(m image.Image, store string) {
	w.Exec("INSERT INTO glimpse_keep_copies (image_id, store, image_created) VALUES (?, ?, ?)"+
		w.db.dialect.OnDuplicateKey("image_id, store", "image_created = ?"), m.ID, store, m.CreatedAt.Unix(), m.CreatedAt.Unix())
}

// applyKeepRules needs the lock of the image.
func (w *writer) applyKeepRules(rules registry.KeepRules, m image.Image) {
	work, err := w.db.planCopies(w.Ctx, w, rules, []image.Image{m})
	if err != nil {
		w.Fail(err)
		return
	}
	for _, store := range work[0].note {
		w.noteCopy(m, store)
	}
	w.addRuleJobs(m.ID, work[0].addJobs)
	w.removeRuleJobs(m.ID, work[0].removeJobs)
}

func hasCopy(rules registry.KeepRules, m image.Image, store string) bool {
	return slices.ContainsFunc(m.Locations, func(l image.Location) bool { return rules.StoreOf(l) == store })
}

// copyKey names the copy of an image in a store.
type copyKey struct{ imageID, store string }

func (db *core) copyKey(imageID, store string) copyKey {
	return copyKey{db.dialect.NormalizeID(imageID), store}
}

// keepFacts are the rows that decide about the copies of some images.
type keepFacts struct {
	jobs    map[string][]registry.CopyJob // by the normalized id of the image
	noted   map[copyKey]int64             // the time of the image's creation
	removed map[copyKey]bool              // by the deleted rows of locations
}

func (db *core) planCopies(ctx context.Context, q engine.Querier, rules registry.KeepRules, images []image.Image) (work []keepWork, err error) {
	f, err := db.loadKeepFacts(ctx, q, rules, images)
	if err != nil {
		return nil, err
	}
	for _, m := range images {
		work = append(work, db.planImage(rules, m, f))
	}
	return work, nil
}

func (db *core) planImage(rules registry.KeepRules, m image.Image, f keepFacts) (k keepWork) {
	isFinal := m.Properties[importLockProperty] == "" // a running import may still remove its copy
	// An old database can have ended jobs of requests whose last task is gone.
	jobs := slices.DeleteFunc(slices.Clone(f.jobs[db.dialect.NormalizeID(m.ID)]), func(j registry.CopyJob) bool {
		return isFinal && (j.State == registry.CopyDone || j.State == registry.CopyFailed)
	})
	for _, store := range rules.WantedStores(m) {
		key := db.copyKey(m.ID, store)
		created, noted := f.noted[key]
		//mutate:replace TestPlanOfOneCopy created == m.CreatedAt.Unix() => created != 0
		noted = noted && created == m.CreatedAt.Unix()
		c := registry.RuleCopy{Store: store, State: registry.RuleCopyMissing}
		switch i := slices.IndexFunc(jobs, func(j registry.CopyJob) bool { return j.Store == store }); {
		case hasCopy(rules, m, store):
			c.State = registry.RuleCopyPresent
		//mutate:false proxy/services/keeping.TestRemovedCopyDoesNotComeBack
		case noted || f.removed[key]:
			c.State = registry.RuleCopyRemoved
		case i >= 0:
			c.Reason = jobs[i].Failure
			jobs = slices.Delete(jobs, i, i+1)
		default:
			k.addJobs = append(k.addJobs, store)
		}
		//mutate:replace TestPlanOfOneCopy && isFinal =>
		if !noted && (c.State == registry.RuleCopyRemoved || c.State == registry.RuleCopyPresent && isFinal) {
			k.note = append(k.note, store)
		}
		k.copies = append(k.copies, c)
	}
	for _, j := range jobs { // no rule needs the remaining ones
		if j.State == registry.CopyByRule {
			k.removeJobs = append(k.removeJobs, j.Store)
		}
	}
	return k
}

func (db *core) loadKeepFacts(ctx context.Context, q engine.Querier, rules registry.KeepRules, images []image.Image) (f keepFacts, err error) {
	var all, wanted, lacking []string
	for _, m := range images {
		all = append(all, m.ID)
		stores := rules.WantedStores(m)
		if len(stores) > 0 {
			wanted = append(wanted, m.ID)
		}
		if slices.ContainsFunc(stores, func(store string) bool { return !hasCopy(rules, m, store) }) {
			lacking = append(lacking, m.ID)
		}
	}
	if f.jobs, err = db.loadCopyJobs(ctx, q, all); err != nil || len(wanted) == 0 {
		return f, err
	}
	f.noted = map[copyKey]int64{}
	query := "SELECT image_id, store, image_created FROM glimpse_keep_copies WHERE image_id" + engine.InList(wanted)
	for c, err := range engine.ReadRows(ctx, q, query, engine.AppendStrings(nil, wanted)...) {
		if err != nil {
			return f, err
		}
		f.noted[db.copyKey(c[0].String, c[1].String)] = c[2].Int()
	}
	if len(lacking) > 0 {
		f.removed, err = db.findRemovedCopies(ctx, q, rules, lacking)
	}
	return f, err
}

// findRemovedCopies returns the copies with a deleted row that no import explains.
func (db *core) findRemovedCopies(ctx context.Context, q engine.Querier, rules registry.KeepRules, ids []string) (map[copyKey]bool, error) {
	copies, explained := map[int64]copyKey{}, map[int64]bool{}
	query := "SELECT l.id, l.value, l.meta_data, l.status, l.image_id, l.deleted_at, t.status, t.created_at, t.updated_at, i.input" +
		" FROM image_locations l LEFT JOIN tasks t ON t.image_id = l.image_id LEFT JOIN task_info i ON i.task_id = t.id" +
		" WHERE COALESCE(l.deleted, 0) = 1 AND l.image_id" + engine.InList(ids)
	for c, err := range engine.ReadRows(ctx, q, query, engine.AppendStrings(nil, ids)...) {
		if err != nil {
			return nil, err
		}
		l := db.parseLocation(c)
		copies[l.ID] = db.copyKey(c[4].String, rules.StoreOf(l))
		// A time that can't be read explains nothing.
		deleted, _ := c[5].Time()
		began, ended, err := rowTimes(c[7], c[8])
		status := registry.TaskStatus(c[6].String)
		during := err == nil && c[6].Valid && !deleted.Before(began) && (!status.Ended() || deleted.Before(ended.Add(taskEndSlack)))
		//mutate:true TestOnlyAnImportExplainsARemovedCopy
		if during && importRemoves(status, c[9].String, copies[l.ID].store) {
			explained[l.ID] = true
		}
	}
	removed := map[copyKey]bool{}
	for id, key := range copies {
		removed[key] = removed[key] || !explained[id]
	}
	return removed, nil
}

// importRemoves reports whether an import with this status and input removes a location in a store.
func importRemoves(status registry.TaskStatus, input, store string) bool {
	var task struct {
		Stores  []string `json:"backend"`
		Request struct {
			Method struct{ Name string }
		} `json:"import_req"`
	}
	_ = json.Unmarshal([]byte(input), &task) // other tasks have other inputs
	if slices.Contains(task.Stores, store) {
		//mutate:true TestOnlyAnImportExplainsARemovedCopy
		return status == registry.TaskFailure
	}
	return task.Request.Method.Name == "glance-direct"
}
