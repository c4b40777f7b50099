package api

import (
	"context"
	"testing"

	"glimpse/proxy/access/quota"
)

// fixedLimits are the limits of every project.
type fixedLimits quota.Limits

func (l fixedLimits) Limits(context.Context, string) (quota.Limits, error) {
	return quota.Limits(l), nil
}

func TestProjectLimitsRefuseRequestsWith413(t *testing.T) {
	limits := fixedLimits{quota.SizeTotal: 0, quota.CountTotal: 3, quota.CountUploading: 1}
	n := newNodeWithQuotas(t, quota.Config{Keystone: limits})
	id := n.newImage(memberToken, "")
	n.newActiveImage(memberToken, "", make([]byte, 3<<19)) // 1.5 MiB; as in Glance, the last upload may exceed the limit
	if r := n.upload(memberToken, id, []byte("x")); r.code != 413 {
		t.Errorf("upload over image_size_total: %d %s", r.code, r.body)
	}
	if r := n.get(memberToken, "/v2/images/"+id); r.decodeJSON(t)["status"] != "queued" {
		t.Errorf("after the refused upload: %s", r.body)
	}
	n.newImage(memberToken, "")
	if r := n.postImage(memberToken, "{}"); r.code != 413 {
		t.Errorf("image over image_count_total: %d %s", r.code, r.body)
	}
	n.newImage(otherToken, "") // another project
	r := n.get(memberToken, "/v2/info/usage")
	want := `{"usage":{"image_count_total":{"usage":3,"limit":3},"image_count_uploading":{"usage":0,"limit":1},"image_size_total":{"usage":1,"limit":0},"image_stage_total":{"usage":0,"limit":0}}}`
	if r.code != 200 || string(r.body) != want {
		t.Errorf("usage: %d %s", r.code, r.body)
	}
}

func TestLimitOfMinusOneAllowsEverything(t *testing.T) {
	n := newNodeWithQuotas(t, quota.Config{Keystone: fixedLimits{quota.SizeTotal: -1, quota.CountTotal: -1, quota.CountUploading: -1}})
	n.newActiveImage(memberToken, "", make([]byte, 1<<20))
	n.newActiveImage(memberToken, "", []byte("x"))
}

func TestUsageIsEmptyWithoutKeystoneLimits(t *testing.T) {
	n := newNode(t, nil)
	if r := n.get(memberToken, "/v2/info/usage"); r.code != 200 || string(r.body) != `{"usage":{}}` {
		t.Errorf("got %d %s", r.code, r.body)
	}
}
