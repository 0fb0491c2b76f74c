package pod

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/internal/kubernetes"
)

// The annotations of the chart's pods and its StatefulSet.
const (
	settingsAnnotation = "oncelog/settings"
	// programAnnotation is a digest of everything else that decides whether settings are valid.
	programAnnotation     = "oncelog/program"
	declaredAnnotation    = "oncelog/declared"
	earlierAnnotation     = "oncelog/earlier-limits"
	earlierPodsAnnotation = "oncelog/earlier-pods"
	checksumAnnotation    = "checksum/settings" // of the chart of v0.5.0
	// consentAnnotation is a day. A consent without an end would return with a rollback.
	consentAnnotation = "oncelog/accept-deletion-until"
	loginsAnnotation  = "oncelog/set-declared-logins-until"
	returnAnnotation  = "oncelog/accept-return"
)

type metadata struct {
	UID               string
	ResourceVersion   string
	DeletionTimestamp time.Time
	Annotations       map[string]string
	Finalizers        []string
	OwnerReferences   []struct{ UID string }
}

// A podObject is a pod, or the template of pods.
type podObject struct {
	Metadata metadata
	Spec     podSpec
}

type podSpec struct {
	Containers []struct {
		Name string
		Env  []struct{ Name, Value string }
	}
}

// variablesOf returns the variables that are settings, which "kubectl set env" changes without the
// annotations. A webhook may add other variables and containers.
func variablesOf(spec podSpec) (text string) {
	for _, container := range spec.Containers {
		for _, v := range container.Env {
			if container.Name == "oncelog" && strings.HasPrefix(v.Name, "KAFKA_") {
				text += fmt.Sprintf("%s=%q ", v.Name, v.Value)
			}
		}
	}
	return text
}

// An Observer asks Kubernetes about a pod and its StatefulSet.
type Observer struct {
	API            *kubernetes.Client
	Set, Name, UID string
	Service        string // the name of the headless service in DNS
	Lookup         func(ctx context.Context, host string) ([]string, error)
	// Check says why a pod would refuse settings, and CheckRetention why they would delete data.
	// CheckEarlier is like CheckRetention for a pod of v0.5.0, which has only these settings.
	Check, CheckRetention, CheckEarlier func(settings string) error

	resolved atomic.Bool // Service has had an address

	mu      sync.Mutex
	release Release
}

// Last returns the last answer.
func (o *Observer) Last() Release {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.release
}

// Refresh asks again. After an error, the last answer stays.
func (o *Observer) Refresh(ctx context.Context) error {
	asked := time.Now()
	r, err := o.ask(ctx)
	if !o.resolved.Load() {
		_, failure := o.Lookup(ctx, o.Service+".")
		o.resolved.CompareAndSwap(false, failure == nil)
	}
	r.Uninstalled = r.Orphaned && o.isUninstalled(ctx)
	switch {
	case errors.Is(err, kubernetes.ErrNotFound):
		r = Release{Known: true}
	case err != nil && o.isUninstalled(ctx):
		r = Release{Known: true, Uninstalled: true}
	case err != nil && o.Last().Uninstalled: // The service may be back, so nothing is known.
		o.forget()
		return err
	case err != nil:
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	r.Asked = asked
	if r.Uninstalled || !r.Absent.IsZero() {
		r.Absent = cmp.Or(o.release.Absent, time.Now())
	}
	if asked.After(o.release.Asked) {
		o.release = r
	}
	return nil
}

func (o *Observer) forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.release = Release{}
}

// isUninstalled reports whether the service is gone. The pod has then lost its rights too.
func (o *Observer) isUninstalled(ctx context.Context) bool {
	_, err := o.Lookup(ctx, o.Service+".")
	missing, _ := errors.AsType[*net.DNSError](err)
	// A name that has never resolved may be wrong, or be cached from before the installation.
	return o.resolved.Load() && missing != nil && missing.IsNotFound
}

func (o *Observer) ask(ctx context.Context) (Release, error) {
	var own podObject
	err := o.API.Get(ctx, kubernetes.Pod(o.Name), &own)
	if err != nil {
		return Release{}, err
	}
	if own.Metadata.UID != o.UID { // The pod was deleted by force, and has a successor.
		return Release{}, kubernetes.ErrNotFound
	}
	// Kubernetes deletes the pods of a namespace first, and keeps the rest until they have gone.
	var namespace struct{ Metadata metadata }
	if !own.Metadata.DeletionTimestamp.IsZero() &&
		o.API.Get(ctx, kubernetes.Namespace(), &namespace) == nil &&
		!namespace.Metadata.DeletionTimestamp.IsZero() {
		return Release{Known: true}, nil
	}
	// The StatefulSet is read last, so that it has the change that has deleted the pod.
	var set struct {
		Metadata metadata
		Spec     struct {
			Replicas int
			Template podObject
		}
	}
	err = o.API.Get(ctx, kubernetes.StatefulSet(o.Set), &set)
	if errors.Is(err, kubernetes.ErrNotFound) { // The pod may have been orphaned meanwhile.
		var again struct{ Metadata metadata }
		if err := o.API.Get(ctx, kubernetes.Pod(o.Name), &again); err != nil {
			return Release{}, err
		}
		own.Metadata.OwnerReferences = again.Metadata.OwnerReferences
	}
	if len(own.Metadata.OwnerReferences) == 0 && errors.Is(err, kubernetes.ErrNotFound) ||
		slices.Contains(set.Metadata.Finalizers, "orphan") {
		// The StatefulSet is deleted without its pods, as for a change of its claim template.
		last := o.Last()
		last.Absent = time.Time{}
		last.Deadline = own.Metadata.DeletionTimestamp
		last.Orphaned = true
		last.Known = last.Replicas > 0 // An earlier answer of 0 may have been a guess.
		return last, nil
	}
	if errors.Is(err, kubernetes.ErrNotFound) {
		return Release{Known: true, Absent: time.Now()}, nil
	}
	if err != nil || !set.Metadata.DeletionTimestamp.IsZero() {
		return Release{Known: true}, err
	}
	r := Release{Known: true, Replicas: set.Spec.Replicas, Deadline: own.Metadata.DeletionTimestamp}
	r.Installation = set.Metadata.UID
	r.Disowned = own.Metadata.hasOtherOwner(set.Metadata.UID)
	if r.Disowned {
		r.Before = o.firstOfOtherOwner(ctx, set.Metadata.UID)
	}
	r.Declared = set.Metadata.Annotations[declaredAnnotation]
	earlier := set.Metadata.Annotations[earlierAnnotation]
	if json.Unmarshal([]byte(earlier), &r.EarlierLimits) != nil {
		r.EarlierLimits = nil
	}
	r.EarlierPods = strings.Fields(set.Metadata.Annotations[earlierPodsAnnotation])
	r.AcceptsDeletion = Lasts(set.Metadata.Annotations[consentAnnotation], time.Now())
	r.AcceptedReturn = set.Metadata.Annotations[returnAnnotation]
	r.SetsLogins = Lasts(set.Metadata.Annotations[loginsAnnotation], time.Now())
	now := own.Metadata.Annotations
	next := set.Spec.Template.Metadata.Annotations
	r.Outdated = now[settingsAnnotation] != next[settingsAnnotation] ||
		now[programAnnotation] != next[programAnnotation] ||
		variablesOf(own.Spec) != variablesOf(set.Spec.Template.Spec)
	r.Flaw = o.findFlaw(ctx, r, now, next)
	return r, nil
}

// findFlaw compares the annotations of a pod with those of its successor.
func (o *Observer) findFlaw(ctx context.Context, r Release, now, next map[string]string) error {
	settings := next[settingsAnnotation]
	if settings == now[settingsAnnotation] {
		return nil
	}
	if next[programAnnotation] == now[programAnnotation] {
		if err := o.Check(settings); err != nil {
			return err
		}
	}
	switch {
	case r.AcceptsDeletion:
		return nil
	case settings != "":
		return o.CheckRetention(settings)
	}
	if err := o.checkEarlierChart(ctx, next[checksumAnnotation]); err != nil {
		return fmt.Errorf("%w; for the chart of v0.5.0, give that consent with \"kubectl annotate "+
			"statefulset %s %s=DAY\"", err, o.Set, consentAnnotation)
	}
	return nil
}

// checkEarlierChart checks the retention of a rollback to v0.5.0, whose pods check nothing.
func (o *Observer) checkEarlierChart(ctx context.Context, checksum string) error {
	var object struct{ Data map[string]string }
	err := o.API.Get(ctx, kubernetes.ConfigMap(o.Set), &object)
	settings := strings.TrimSuffix(object.Data["server.properties"], "\n")
	if err != nil || fmt.Sprintf("%x", sha256.Sum256([]byte(settings))) != checksum {
		return errors.New("its retention is unknown, which needs acceptDeletionUntil")
	}
	return o.CheckEarlier(settings)
}

// Lasts reports whether a consent that ends with a day in UTC still holds.
func Lasts(lastDay string, now time.Time) bool {
	day, err := time.Parse(time.DateOnly, lastDay)
	return err == nil && now.Before(day.AddDate(0, 0, 1))
}

// hasOtherOwner also holds for an orphan that is being deleted, which no StatefulSet adopts.
func (m metadata) hasOtherOwner(uid string) bool {
	if len(m.OwnerReferences) == 0 {
		return !m.DeletionTimestamp.IsZero()
	}
	return m.OwnerReferences[0].UID != uid
}

// firstOfOtherOwner returns the lowest pod below this one that an earlier StatefulSet has left, or
// "". A StatefulSet creates no pod above one whose name is still taken.
func (o *Observer) firstOfOtherOwner(ctx context.Context, uid string) string {
	own, _ := strconv.Atoi(strings.TrimPrefix(o.Name, o.Set+"-"))
	for i := range own {
		name := fmt.Sprint(o.Set, "-", i)
		var lower struct{ Metadata metadata }
		err := o.API.Get(ctx, kubernetes.Pod(name), &lower)
		if err != nil && !errors.Is(err, kubernetes.ErrNotFound) ||
			lower.Metadata.hasOtherOwner(uid) {
			return name
		}
	}
	return ""
}
