package upkeep

import (
	"context"
	"fmt"
	"io"
	"time"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/internal/shared"
)

// compareTime leaves the rest of a request's timeout to the trial.
const compareTime = 15 * time.Second

// checkMove reports whether the cluster has another bucket so far. Tiered records exist only there,
// so it refuses unless the new bucket has every object, and no further one can be written.
func (s *Service) checkMove(ctx context.Context, p *probe) (moves bool, _ error) {
	old, err := objstore.ParseURL(s.o.Static.String(shared.BucketURL))
	next, _ := objstore.ParseURL(p.URL) // The caller has checked it.
	if err != nil || old.Same(next) {
		return false, nil
	}
	const advice = `Set remote.log.copy.disable=true on the tiered topics and ` +
		`backup.interval.ms=0, copy all objects to the new bucket, and run this again.`
	tiered, copying := tieredTopics(s.o.Node.Image())
	if copying > 0 {
		return true, refusef("Topics are being tiered to the present bucket. %s", advice)
	}
	if tiered == 0 {
		return true, nil
	}
	if err := s.compareBuckets(ctx, old, next, p); err != nil {
		return true, refusef("The new bucket may lack tiered records: %v. %s", err, advice)
	}
	return true, nil
}

func (s *Service) compareBuckets(ctx context.Context, old, next objstore.URL, p *probe) error {
	ctx, cancel := context.WithTimeout(ctx, compareTime)
	defer cancel()
	secrets, err := s.nextSecrets(p)
	if err != nil {
		return err
	}
	from, err := bucket.OpenAs(old, bucket.StoredLogin(s.o.Static))
	if err != nil {
		return err
	}
	defer closeStore(from)
	to, err := bucket.OpenAs(next, func() (objstore.Login, error) { return secrets.Login, nil })
	if err != nil {
		return err
	}
	defer closeStore(to)
	dirs, err := from.Dirs(ctx)
	for i := 0; i < len(dirs) && err == nil; i++ {
		err = checkCopied(ctx, from, to, dirs[i]+"/")
	}
	return err
}

// checkCopied compares sizes too, because an interrupted copy leaves a part of an object.
func checkCopied(ctx context.Context, from, to objstore.Store, dir string) error {
	if dir == probeDir {
		return nil
	}
	copied, err := objstore.Sizes(ctx, to, dir)
	if err != nil {
		return err
	}
	originals, err := objstore.Sizes(ctx, from, dir)
	if err != nil {
		return err
	}
	for key, want := range originals {
		size, found := copied[key]
		if !found {
			return fmt.Errorf("it lacks %s", key)
		}
		if size != want {
			return fmt.Errorf("its %s has %d bytes instead of %d", key, size, want)
		}
	}
	return nil
}

func closeStore(s objstore.Store) {
	if closer, ok := s.(io.Closer); ok {
		closer.Close()
	}
}
