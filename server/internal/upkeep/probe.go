package upkeep

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/shared"
	"oncelog/server/internal/control"
)

// The steps of a trial of a bucket.
const (
	stepWrite  = "write"
	stepRead   = "read"
	stepDelete = "delete"
	stepStore  = "store" // the secrets
)

const (
	// probeDir is no history, and the listing of a directory leaves it out.
	probeDir = ".trial/"
	// stepTime lets all steps end within a request's timeout.
	stepTime = 7 * time.Second
)

var probeID = regexp.MustCompile(`^[A-Z0-9]{1,64}$`)

// A probe is one step of a trial on one node.
type probe struct {
	Step     string         `json:"step"`
	ID       string         `json:"id"`
	URL      string         `json:"url"`
	Secrets  shared.Secrets `json:"secrets,omitzero"`
	OwnLogin bool           `json:"ownLogin,omitempty"`
	Dir      string         `json:"dir,omitempty"` // the bucket must have it
	Brokers  []int32        `json:"brokers"`
}

func (p *probe) key(node int32) string { return fmt.Sprint(probeDir, p.ID, "-", node) }

func (s *Service) probe(ctx context.Context, p probe) (control.None, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	// A mount that hangs ignores ctx. The goroutine then ends with the mount or the process.
	done := make(chan error, 1)
	go func() { done <- s.runStep(ctx, &p) }()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%s does not answer within %v: check the network", p.URL, stepTime)
	}
	if err != nil {
		return control.None{}, refusef("%v", err)
	}
	return control.None{}, nil
}

func (s *Service) runStep(ctx context.Context, p *probe) error {
	cfg := s.o.Static
	secrets, err := s.nextSecrets(p)
	switch {
	case err != nil:
		return err
	case !probeID.MatchString(p.ID):
		return errors.New("the request is malformed")
	case p.Secrets != shared.Secrets{} && !s.o.Secured:
		return errors.New(`it takes no secrets until "oncelog secure" has closed it`)
	case p.Step == stepStore:
		return shared.WriteSecrets(s.o.FS, cfg.MetadataHome(), secrets)
	case cfg.ControllerOnly():
		return nil
	}
	u, err := objstore.ParseURL(p.URL)
	if err == nil {
		err = bucket.CheckLasting(u.Dir, cfg, p.URL != cfg.String("remote.log.storage.url"))
	}
	if err != nil {
		return err
	}
	store, err := bucket.OpenAs(u, func() (objstore.Login, error) { return secrets.Login, nil })
	if err != nil {
		return err
	}
	defer closeStore(store)
	// The first key names the object's content, so the nodes must have the same one.
	keys, err := bucket.KeysOf(cfg, secrets)
	if err != nil {
		return err
	}
	content := []byte(p.ID + keys.First())
	switch p.Step {
	case stepWrite:
		return explainDir(s.write(ctx, store, p, content), u.Dir)
	case stepRead:
		return explainDir(read(ctx, store, p, content), u.Dir)
	}
	return store.Delete(ctx, p.key(s.o.Node.NodeID))
}

// explainDir adds the remedy to an error of a bucket in a directory. dir is empty for any other.
func explainDir(err error, dir string) error {
	switch {
	case dir == "":
	case errors.Is(err, fs.ErrPermission):
		name := strconv.Itoa(os.Geteuid())
		if u, err := user.LookupId(name); err == nil {
			name = u.Username
		}
		return fmt.Errorf(`%w: the node runs as the user %s, so give it %q with "chown -R `+
			`%[2]s", and let it enter the directories above`, err, name, dir)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: choose a writable mount; the packaged service cannot write below "+
			"/usr, /etc or /boot", err)
	}
	return err
}

// nextSecrets returns what the node would store. No key that it has used may get lost.
func (s *Service) nextSecrets(p *probe) (shared.Secrets, error) {
	cfg := s.o.Static
	old, err := shared.ReadSecrets(s.o.FS, cfg.MetadataHome())
	if err != nil {
		return old, err
	}
	next := shared.Secrets{
		Login: cmp.Or(p.Secrets.Login, old.Login), Keys: cmp.Or(p.Secrets.Keys, old.Keys),
	}
	if p.OwnLogin {
		next.Login = objstore.Login{}
	}
	if p.Secrets.Keys == "" {
		return next, nil
	}
	if cfg.String(shared.KeyFile) != "" {
		return next, fmt.Errorf("it has its own %s: change that file, and leave out --key-file",
			shared.KeyFile)
	}
	before, err := bucket.KeysOf(cfg, old)
	if err != nil {
		return next, err
	}
	after, err := bucket.KeysOf(cfg, next)
	if err != nil {
		return next, err
	}
	const purpose = "comparison"
	for _, key := range before.Derive(purpose) {
		isKey := func(other []byte) bool { return bytes.Equal(key, other) }
		if key != nil && !slices.ContainsFunc(after.Derive(purpose), isKey) {
			return next, errors.New("the key file lacks a key of earlier backups: keep the old " +
				"keys below the new one")
		}
	}
	return next, nil
}

func (s *Service) write(ctx context.Context, store objstore.Store, p *probe, content []byte) error {
	dirs, err := store.Dirs(ctx)
	if err != nil {
		return err
	}
	if p.Dir != "" && !slices.Contains(dirs, p.Dir) {
		return fmt.Errorf("%s lacks the cluster's directory %s: copy that over, or add --new to "+
			"leave the earlier backups behind", p.URL, p.Dir)
	}
	if err := objstore.MakeDir(store, probeDir); err != nil {
		return err
	}
	return store.Put(ctx, p.key(s.o.Node.NodeID),
		io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))))
}

func read(ctx context.Context, store objstore.Store, p *probe, want []byte) error {
	for _, node := range p.Brokers {
		r, _, err := store.Get(ctx, p.key(node), 0, -1)
		if errors.Is(err, objstore.ErrMissing) {
			return fmt.Errorf("it does not see what node %d has written: all nodes must mount "+
				"the same directory, or reach the same server", node)
		}
		if err != nil {
			return err
		}
		got, err := io.ReadAll(io.LimitReader(r, 1<<10))
		r.Close()
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("it would encrypt with another key than node %d: give all nodes "+
				"the same key file", node)
		}
	}
	return nil
}
