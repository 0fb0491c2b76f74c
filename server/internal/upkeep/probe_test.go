package upkeep

import (
	"io/fs"
	"regexp"
	"syscall"
	"testing"
)

func TestUnwritableDirectoryHasARemedy(t *testing.T) {
	for cause, want := range map[error]string{
		syscall.EACCES: `runs as the user \S+, so give it "/srv/my bucket" with "chown -R \S+"`,
		syscall.EROFS:  "cannot write below /usr",
		syscall.ENOSPC: "no space left on device$",
	} {
		err := explainDir(&fs.PathError{Op: "mkdir", Path: "x", Err: cause}, "/srv/my bucket")
		if !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}
