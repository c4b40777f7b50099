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
			_ = db.Owners.Attend(ctx) // the result is about deletions
			select {
			case <-db.Questions.Asked():
				return true, nil
			default:
				return false, nil
			}
		}
		countNodes := func() (int, error) { all, err := db.Questions.RunningNodes(ctx); return len(all), err }
		testkit.Must(t, db.Owners.Join(ctx, "a"))
		expect("1")(countNodes())
		expect("false")(isAsked())
		_, err := db.Settings.InitSetting(ctx, questionName(time.Now().Add(-time.Hour))+"-killed", "old")
		testkit.Must(t, err)
		id, err := db.Questions.Ask(ctx, "why")
		testkit.Must(t, err)
		expect("true")(isAsked())
		expect("map[" + id + ":why]")(db.Questions.TakeQuestions(ctx, "a"))
		expect("map[]")(db.Questions.TakeQuestions(ctx, "a"))
		expect("map[" + id + ":why]")(db.Questions.TakeQuestions(ctx, "b"))
		testkit.Must(t, db.Questions.Answer(ctx, id, "a", "because"))
		expect("map[a:because b:]")(db.Questions.Answers(ctx, id))
		testkit.Must(t, db.Questions.EndQuestion(ctx, id))
		testkit.Must(t, db.Questions.Answer(ctx, id, "b", "late"))
		expect("false")(isAsked())
		testkit.Must(t, db.Owners.Leave(ctx))
		expect("0")(countNodes())
	})
}
