package topology

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// A snapshot lags behind its table, so after a kill it would not show that the log of an Outside
// stage has lost batch ids. The file PARTITION.issued has the highest one, as decimal text.

const issuedSuffix = ".issued"

// saveIssued records an id before the target can have it.
func (s *store) saveIssued(id int64) {
	if s.path == "" || s.onDisk {
		return
	}
	var err error
	if s.issued == nil {
		err = os.MkdirAll(filepath.Dir(s.path), 0o700)
	}
	if s.issued == nil && err == nil {
		s.issued, err = os.OpenFile(s.path+issuedSuffix, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err == nil {
		_, err = s.issued.WriteAt(fmt.Appendf(nil, "%019d", id), 0)
	}
	if err != nil && !s.issuedFailed {
		s.logger.Warn("cannot save the batch id", "error", err)
	}
	s.issuedFailed = err != nil
}

// loadIssued adds the saved id to the position of the table.
func (s *store) loadIssued() {
	text, _ := os.ReadFile(s.path + issuedSuffix) // only an Outside stage has the file
	id, _ := strconv.ParseInt(string(text), 10, 64)
	position, _ := s.memory.State()
	position.Issued = max(position.Issued, id)
	s.memory.Apply(nil, position) // cannot fail in memory
}
