package checkpoint

import (
	"io/fs"
	"testing"
)

func TestCombine_KeepsLinkHiddenByAnotherMember(t *testing.T) {
	link := File{Rank: 0, Path: "last.pt", Mode: fs.ModeSymlink, Target: "step-1.pt", Seen: 1, Modified: 1}
	file := File{Rank: 1, Path: "last.pt", Mode: 0o644, Content: Content{SHA256: "ab", Bytes: 1}, Seen: 2, Modified: 2}
	dir, _ := combine([]Tree{
		{Merged: true, MaybeShard: true, Files: []File{link}},
		{Merged: true, MaybeShard: true, Files: []File{file}},
	})
	if len(dir) != 2 || dir["last.pt"] != file || dir["last.pt.rank-0"] != link {
		t.Errorf("the directory is %+v, want the file as last.pt and the link as last.pt.rank-0", dir)
	}
}
