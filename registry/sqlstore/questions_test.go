package sqlstore

import (
	"fmt"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestEachNodeTakesAQuestionOnce(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		ctx, db := t.Context(), openSyncedDB(t, Config{URL: url})
		expect := func(want string) func(any, error) {
			return func(got any, err error) {
				t.Helper()
				if fmt.Sprint(got) != want || err != nil {
					t.Errorf("got %v, %v; want %s", got, err, want)
				}
			}
		}
		isAsked := func() (bool, error) {
			_ = db.Attend(ctx) // the result is about deletions
			select {
			case <-db.Asked():
				return true, nil
			default:
				return false, nil
			}
		}
		countNodes := func() (int, error) { all, err := db.RunningNodes(ctx); return len(all), err }
		testkit.Must(t, db.Join(ctx, "a"))
		expect("1")(countNodes())
		expect("false")(isAsked())
		_, err := db.InitSetting(ctx, questionName(time.Now().Add(-time.Hour))+"-killed", "old")
		testkit.Must(t, err)
		id, err := db.Ask(ctx, "why")
		testkit.Must(t, err)
		expect("true")(isAsked())
		expect("map[" + id + ":why]")(db.TakeQuestions(ctx, "a"))
		expect("map[]")(db.TakeQuestions(ctx, "a"))
		expect("map[" + id + ":why]")(db.TakeQuestions(ctx, "b"))
		testkit.Must(t, db.Answer(ctx, id, "a", "because"))
		expect("map[a:because b:]")(db.Answers(ctx, id))
		testkit.Must(t, db.EndQuestion(ctx, id))
		testkit.Must(t, db.Answer(ctx, id, "b", "late"))
		expect("false")(isAsked())
		testkit.Must(t, db.Leave(ctx))
		expect("0")(countNodes())
	})
}
