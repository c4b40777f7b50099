package sqlstore

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

const (
	copyJobTable   = engine.TablePrefix + "copy_jobs"
	copyJobColumns = "image_id, store, state, task_id, project, node, lease, due, attempts, copied, stalled, failure"

	// headStart is the time for which only the node that a job names may claim it.
	headStart = 5 * time.Second
	// The limits of DueCopies. A node has no free slots for the jobs of some projects, so it needs a choice.
	dueRequests, dueRules = 1000, 10
)

func parseCopyJob(c []engine.Cell) (j registry.CopyJob, _ error) {
	j = registry.CopyJob{
		ImageID: c[0].String, Store: c[1].String, State: registry.CopyState(c[2].String), Task: c[3].String, Project: c[4].String,
		Node: c[5].String, Lease: c[6].String, Due: fromMicros(c[7].Int()), Attempts: int(c[8].Int()), Copied: c[9].Int(),
		Stalled: fromMicros(c[10].Int()), Failure: c[11].String,
	}
	return j, nil
}

// fromMicros and toMicros store the zero time as 0.
func fromMicros(us int64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us).UTC()
}

func toMicros(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}

// DueCopies returns jobs that a node may claim.
func (db *ImportTasks) DueCopies(ctx context.Context, q registry.CopyQuery) ([]registry.CopyJob, error) {
	defer db.pool.Observe("due copies")()
	jobs, err := db.queryDueCopies(ctx, q, false)
	if err != nil || len(jobs) < dueRequests {
		return jobs, err
	}
	q.RuleStores = nil
	oldest, err := db.queryDueCopies(ctx, q, true)
	oldest = slices.DeleteFunc(oldest, func(j registry.CopyJob) bool { return slices.Contains(jobs, j) })
	return slices.Insert(jobs, dueRequests, oldest...), err
}

// copySourceColumns are the size and one location of the image of the job j. SQL can't tell which encrypted
// locations are on web servers, so the newest one stands for all of them.
const copySourceColumns = "(SELECT size FROM images WHERE id = j.image_id)," +
	" (SELECT value FROM image_locations WHERE image_id = j.image_id AND +deleted = 0" +
	" ORDER BY value LIKE 'http%', id DESC LIMIT 1)"

func (db *ImportTasks) parseDueCopy(c []engine.Cell) (registry.CopyJob, error) {
	j, err := parseCopyJob(c)
	j.Size, j.ReadsWeb = c[12].Int(), strings.HasPrefix(db.urlCipher.Decrypt(c[13].String).Reveal(), "http")
	return j, err
}

// queryDueCopies returns the oldest due jobs. With perProject, it returns only the oldest ones of each project.
func (db *ImportTasks) queryDueCopies(
	ctx context.Context, q registry.CopyQuery, perProject bool,
) ([]registry.CopyJob, error) {
	now := db.dialect.CurrentTime()
	var parts []string
	var args []any
	add := func(state registry.CopyState, stores []string, limit int) {
		where := engine.Conditions{{SQL: "state = ?", Args: []any{string(state)}}, {SQL: "store" + engine.InList(stores), Args: engine.AppendStrings(nil, stores)}}
		//mutate:replace TestNamedNodeHasAHeadStart headStart.Microseconds() => int64(0)
		where.Add("due <= "+now+" AND (node IN ('', ?) OR due <= "+now+" - ?)", q.Node, headStart.Microseconds())
		//mutate:false TestNamedNodeHasAHeadStart
		if q.ImageID != "" {
			where.Add("image_id = ?", q.ImageID)
		}
		if due := where.Join(); perProject {
			oldest := "SELECT project, MIN(due) FROM " + copyJobTable + " WHERE " + due.SQL + " GROUP BY project"
			where.Add("(project, due) IN ("+oldest+")", due.Args...)
		}
		all := where.Join()
		parts = append(parts, "SELECT j.*, "+copySourceColumns+" FROM (SELECT "+copyJobColumns+" FROM "+copyJobTable+
			" WHERE "+all.SQL+" ORDER BY due LIMIT ?) j")
		args = append(append(args, all.Args...), limit)
	}
	if len(q.Stores) > 0 {
		add(registry.CopyRequested, q.Stores, dueRequests)
	}
	for _, store := range q.RuleStores { // the index has the order only within one store
		add(registry.CopyByRule, []string{store}, dueRules)
	}
	if len(parts) == 0 {
		return nil, nil
	}
	query := strings.Join(parts, " UNION ALL ") + " ORDER BY state, due"
	jobs, err := engine.QueryRows(ctx, db.pool, db.parseDueCopy, query, args...)
	return jobs, db.pool.Wrap(ctx, "due copies", err)
}

// addRuleJobs adds a job for each store that has none for the image, or only one that has ended.
func (w *writer) addRuleJobs(imageID string, stores []string) {
	for _, store := range stores {
		//mutate:replace TestRulesLeaveOtherJobsAlone store = ? AND state IN (?, ?) => store = ? AND ? <> ?
		w.Exec("DELETE FROM "+copyJobTable+" WHERE image_id = ? AND store = ? AND state IN (?, ?)",
			imageID, store, string(registry.CopyDone), string(registry.CopyFailed))
		w.Exec(w.db.dialect.InsertIgnore()+" "+copyJobTable+" ("+copyJobColumns+", location_id)"+
			" VALUES (?, ?, ?, '', '', '', '', "+w.db.dialect.CurrentTime()+", 0, 0, 0, '', 0)", imageID, store, string(registry.CopyByRule))
	}
}

// UpdateImports changes an image together with its tasks and jobs.
func (db *ImportTasks) UpdateImports(ctx context.Context, imageID string, fn func(*registry.Imports) error) (m image.Image, changed bool, err error) {
	err = db.write(ctx, "update imports", func(w *writer) error {
		old, err := w.lockImage(imageID)
		if err != nil && image.KindOf(err) != image.NotFound {
			return err
		}
		m, err = w.changeImports(imageID, old, fn)
		changed = old != nil && m.Version != old.Version
		return err
	})
	return m, changed, err
}

// changeImports calls fn and writes the differences. old is the locked record, or nil if the image is deleted.
func (w *writer) changeImports(imageID string, old *record, fn func(*registry.Imports) error) (stored image.Image, err error) {
	x := &registry.Imports{Now: w.Now()}
	x.LeaseEnd = x.Now.Add(w.db.config.UploadLease)
	tasks, err := w.loadImportTasks(imageID)
	if err != nil {
		return stored, err
	}
	jobs, err := engine.QueryRows(w.Ctx, w, parseCopyJob, "SELECT "+copyJobColumns+" FROM "+copyJobTable+" WHERE image_id = ?", imageID)
	if err != nil {
		return stored, err
	}
	for _, t := range tasks {
		x.Tasks = append(x.Tasks, &t)
	}
	for _, j := range jobs {
		x.Jobs = append(x.Jobs, &j)
	}
	changed := image.Image{}
	if old != nil {
		changed = old.Clone()
		x.Image = &changed
	}
	//mutate:false TestImportsAreStoredCompletelyOrNotAtAll
	if err := fn(x); err != nil {
		return stored, engine.CallbackError{Err: err}
	}
	for _, t := range tasks {
		w.saveImportTask(t, *x.Task(t.ID))
	}
	w.saveCopyJobs(imageID, jobs, x)
	if old == nil {
		return stored, nil
	}
	// The record comes last, because its change may add jobs of rules.
	return w.changeImage(old, func(m *image.Image) error { *m = changed; return nil })
}

func (w *writer) loadImportTasks(imageID string) ([]registry.ImportTask, error) {
	return engine.QueryRows(w.Ctx, w, func(c []engine.Cell) (registry.ImportTask, error) {
		run, err := parseTaskRun(c)
		return registry.ImportTask{TaskRun: run, Due: fromMicros(c[len(c)-1].Int())}, err
	}, "SELECT "+w.db.dialect.KeepOrder()+taskRunColumns+", g.lease_until FROM glimpse_tasks g CROSS JOIN tasks t ON t.id = g.task_id"+
		//mutate:replace TestImportsChangeOnlyTheirRunningTasks AND t.deleted = 0 =>
		" LEFT JOIN task_info i ON i.task_id = g.task_id WHERE t.image_id = ? AND t.deleted = 0 AND t.status IN ('pending', 'processing')"+
		" ORDER BY t.created_at, t.id", imageID)
}

// saveImportTask writes the changes of a task. Claims and renewals don't lock the image, so their values stay.
func (w *writer) saveImportTask(old, t registry.ImportTask) {
	if t.Node != old.Node {
		w.Exec("UPDATE glimpse_tasks SET node = ? WHERE task_id = ?", t.Node, t.ID)
	}
	if t.Lease != old.Lease || !t.Due.Equal(old.Due) {
		//mutate:replace TestImportsChangeOnlyTheirRunningTasks AND lease = ? => AND ? IS NOT NULL
		w.Exec("UPDATE glimpse_tasks SET lease = ?, lease_until = ?, attempts = ?, needs_token = ? WHERE task_id = ? AND lease = ?",
			t.Lease, toMicros(t.Due), t.Attempts, t.NeedsToken, t.ID, old.Lease)
	}
	if t.Message != old.Message {
		w.Exec("UPDATE task_info SET message = ? WHERE task_id = ?", t.Message, t.ID)
	}
}

func (w *writer) saveCopyJobs(imageID string, before []registry.CopyJob, x *registry.Imports) {
	const ofJob = " WHERE image_id = ? AND store = ?"
	for _, old := range before {
		if x.Job(old.Store) == nil {
			//mutate:delete TestOnlyWaitingJobsHaveAPlace
			w.freePlace(imageID, old.Store)
			w.Exec("DELETE FROM "+copyJobTable+ofJob, imageID, old.Store)
		}
	}
	for _, j := range x.Jobs {
		var old registry.CopyJob
		if i := slices.IndexFunc(before, func(o registry.CopyJob) bool { return o.Store == j.Store }); i >= 0 {
			old = before[i]
		}
		if *j == old {
			continue
		}
		w.Fail(cmp.Or(registry.CheckText("Store", j.Store, 255), registry.CheckText("Failure", j.Failure, 65535)))
		values := []any{string(j.State), j.Task, j.Project, j.Node, j.Lease, toMicros(j.Due), j.Attempts, j.Copied, toMicros(j.Stalled), j.Failure}
		w.Exec("INSERT INTO "+copyJobTable+" ("+copyJobColumns+", location_id) VALUES (?, ?, "+engine.Placeholders(len(values))+", 0)"+
			w.db.dialect.OnDuplicateKey("image_id, store",
				"state = ?, task_id = ?, project = ?, node = ?, lease = ?, due = ?, attempts = ?, copied = ?, stalled = ?, failure = ?"),
			slices.Concat([]any{imageID, j.Store}, values, values)...)
		switch {
		case !needsPlace(j.State):
			w.freePlace(imageID, j.Store)
			//mutate:true TestOnlyWaitingJobsHaveAPlace
		case !needsPlace(old.State):
			w.reservePlace(imageID, j.Store)
		}
	}
}

// Glance sorts the locations of an image by the ids of their rows. So a job reserves its place with a deleted row, which all
// readers ignore. The finished copy gets this row.

// reservedURL marks such a row.
const reservedURL = "reserved://place"

func needsPlace(s registry.CopyState) bool {
	return s == registry.CopyPlanned || s == registry.CopyRequested
}

func (w *writer) reservePlace(imageID, store string) {
	res, err := w.ExecContext(w.Ctx, "INSERT INTO image_locations (image_id, value, meta_data, status, created_at, updated_at, deleted_at, deleted)"+
		" VALUES (?, ?, ?, 'deleted', ?, ?, ?, 1)", imageID, reservedURL, encodeMetadata(nil), w.TimeText(), w.TimeText(), w.TimeText())
	if err != nil {
		w.Fail(err)
		return
	}
	row, err := res.LastInsertId()
	w.Fail(err)
	w.Exec("UPDATE "+copyJobTable+" SET location_id = ? WHERE image_id = ? AND store = ?", row, imageID, store)
}

// findPlace returns the row that the job for a store has reserved, or 0. A purge may have removed the row.
func (w *writer) findPlace(imageID, store string) int64 {
	//mutate:replace TestConformance/sqlite/copy_jobs AND l.value = ? => AND ? <> ''
	//mutate:replace TestOnlyWaitingJobsHaveAPlace AND l.image_id = j.image_id =>
	return w.Value("SELECT l.id FROM "+copyJobTable+" j JOIN image_locations l ON l.id = j.location_id AND l.image_id = j.image_id AND l.value = ?"+
		" WHERE j.image_id = ? AND j.store = ?", reservedURL, imageID, store).Int()
}

func (w *writer) freePlace(imageID, store string) {
	if row := w.findPlace(imageID, store); row != 0 {
		w.Exec("DELETE FROM image_locations WHERE id = ?", row)
	}
}

// movePlacesToEnd keeps the waiting copies behind the locations of an image that has got new rows for all of them.
func (w *writer) movePlacesToEnd(imageID string) {
	stores, err := engine.QueryStrings(w.Ctx, w, "SELECT store FROM "+copyJobTable+" WHERE image_id = ? AND state IN (?, ?) ORDER BY location_id",
		imageID, string(registry.CopyPlanned), string(registry.CopyRequested))
	w.Fail(err)
	for _, store := range stores {
		w.freePlace(imageID, store)
		w.reservePlace(imageID, store)
	}
}

// takePlace writes a new location to the row in w.place. It returns 0 if there is none.
func (w *writer) takePlace(l image.Location) int64 {
	row := w.place
	w.place = 0
	if row == 0 || w.Exec("UPDATE image_locations SET value = ?, meta_data = ?, status = ?, created_at = ?, updated_at = ?,"+
		" deleted_at = NULL, deleted = 0 WHERE id = ?",
		w.encrypt(l.URL), encodeMetadata(l.Metadata), cmp.Or(l.Status, string(image.Active)), w.TimeText(), w.TimeText(), row) == 0 {
		return 0
	}
	return row
}
