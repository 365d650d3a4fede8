package lifetime

import (
	"context"
	"errors"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/ranklog"
)

// Retention holds the ages at which the data of ended gangs is deleted. Zero disables a rule.
type Retention struct {
	// Runs is the age at which a run is deleted with all its data.
	Runs time.Duration
	// Gangs is the age at which an archived gang without files is deleted.
	Gangs time.Duration
	// If AllGangs is set, Gangs also deletes the records of archived gangs that have files. If Artifacts is set,
	// Gangs deletes such gangs together with their files.
	AllGangs, Artifacts bool
	// Logs is the age at which a video's logs are deleted.
	Logs time.Duration
	// If AllLogs is set, Logs applies to all gangs. A gang's logs then stay until that age, even if Gangs has deleted
	// its record.
	AllLogs bool
}

// Expire applies the retention to the archive and to logs, and expires the holds on old uploads. It must not be
// called concurrently.
func (s *Service) Expire(ctx context.Context) error {
	ended, err := s.leader.EndedGangs(ctx)
	if err != nil {
		return err
	}
	if ended.ClockWrong {
		return errors.New("the clocks of this agent and the nodes differ by more than an hour")
	}
	refs, err := s.leader.References(ctx)
	if err != nil {
		return err
	}
	release := func(key string) error { return schedule(ctx, s.store, s.now(), task{Upload: key}) }
	return errors.Join(
		s.expireArchive(ctx, refs),
		s.expireLogs(ctx, refs),
		s.uploads.ExpireHolds(ctx, s.now(), s.expiredUploads, release),
	)
}

// expireRecent applies Retention.Runs to the gangs that are still in Consul.
func (s *Service) expireRecent(ctx context.Context, ended ganginfo.EndedGangs) error {
	if s.retention.Runs == 0 {
		return nil
	}
	var expired []gang.ID
	for id, at := range ended.At {
		if !isVideo(id) && s.now().Sub(time.UnixMilli(at)) >= s.retention.Runs {
			expired = append(expired, id)
		}
	}
	return forEach(expired, func(id gang.ID) error {
		err := s.Delete(ctx, id, "")
		if errors.Is(err, gang.ErrInUse) || errors.Is(err, gang.ErrNotFound) {
			return nil
		}
		return err
	})
}

// archiveRule deletes the gangs in one part of the archive once they reach an age.
type archiveRule struct {
	age    time.Duration
	expire func(context.Context, archive.Expiry) (more bool, err error)
	// keepRuns exempts the gangs that have files.
	keepRuns bool
	deletion deletion
}

func (s *Service) archiveRules() []archiveRule {
	r := s.retention
	byGangs := deletion{KeepFiles: r.AllGangs && !r.Artifacts, KeepLogs: r.AllLogs}
	rules := []archiveRule{
		{age: r.Runs, expire: s.archive.Expire},
		{age: r.Runs, expire: s.archive.ExpireKept},
	}
	if !r.AllGangs && !r.Artifacts {
		return append(rules, archiveRule{age: r.Gangs, expire: s.archive.Expire, keepRuns: true, deletion: byGangs})
	}
	return append(rules,
		archiveRule{age: r.Gangs, expire: s.archive.Expire, deletion: byGangs},
		archiveRule{age: r.Gangs, expire: s.archive.ExpireKept, deletion: byGangs})
}

// expireArchive applies the archive rules. It skips gangs that are also in Consul, which happens after a snapshot
// restore, or when a new gang depends on one.
func (s *Service) expireArchive(ctx context.Context, refs ganginfo.References) error {
	for _, rule := range s.archiveRules() {
		expiry := archive.Expiry{Before: s.now().Add(-rule.age), Skip: refs.Gangs}
		expiry.Decide = func(ctx context.Context, id gang.ID, g *ganginfo.Status) (archive.Verdict, error) {
			if g == nil {
				return archive.Removed, s.archive.RemoveHeader(ctx, id, refs.Gangs)
			}
			return s.expireGang(ctx, rule, g)
		}
		for more := rule.age > 0; more; {
			var err error
			more, err = rule.expire(ctx, expiry)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Service) expireGang(ctx context.Context, rule archiveRule, g *ganginfo.Status) (archive.Verdict, error) {
	if isVideo(g.ID) {
		return archive.Removed, s.removeVideoGang(ctx, g)
	}
	if rule.keepRuns {
		if kept, err := s.isRun(ctx, g); err != nil || kept {
			return archive.Kept, err
		}
	}
	_, err := s.remove(ctx, &g.Record, rule.deletion)
	if errors.Is(err, gang.ErrNotFound) { // the gang was deleted meanwhile
		err = nil
	}
	return archive.Removed, err
}

// removeVideoGang removes the record of a video's gang, and any late uploads. The video's files and logs expire separately.
func (s *Service) removeVideoGang(ctx context.Context, g *ganginfo.Status) error {
	r := runOf(g)
	logsExpired := s.retention.Logs > 0 && s.now().Sub(time.UnixMilli(r.Ended)) > s.retention.Logs
	if r.Late && logsExpired { // a node may have uploaded logs after they expired
		if err := s.removeBelow(ctx, r.logPrefix()); err != nil {
			return err
		}
	}
	if r.hasCheckpointBlock { // a slow store can complete an upload that the keeper has canceled
		if err := checkpoint.Drop(ctx, s.store, g.ID); err != nil {
			return err
		}
	}
	if err := s.store.Remove(ctx, s.archive.IndexKeys(g)...); err != nil {
		return err
	}
	return s.archive.Remove(ctx, g.ID)
}

// isRun reports whether a user's gang has anything to download, rerun or resume. An element of an array
// always counts, because the array's state would change without it.
func (s *Service) isRun(ctx context.Context, g *ganginfo.Status) (bool, error) {
	if g.Spec != nil && !policy.Governs(g.Spec) {
		return false, nil
	}
	r := runOf(g)
	if g.Array != nil || len(r.sharedSubjects(s.now())) > 0 {
		return true, nil
	}
	return s.hasFiles(ctx, g.ID)
}

// videoLogsKey stores the hour before which all video logs have been removed.
const videoLogsKey = "index/video-logs.json"

func (s *Service) expireLogs(ctx context.Context, refs ganginfo.References) error {
	if s.retention.Logs == 0 {
		return nil
	}
	expiry := ranklog.Expiry{Cutoff: s.now().Add(-s.retention.Logs), Live: refs.Started}
	if s.retention.AllLogs {
		_, err := ranklog.Expire(ctx, s.store, expiry)
		return err
	}
	// The logs of runs remain in the same hour folders, so store the progress to avoid listing old hours again.
	expiry.Only = isVideo
	err := s.store.ReadManifest(ctx, videoLogsKey, &expiry.From)
	if err != nil && !errors.Is(err, blob.ErrNotFound) && !errors.Is(err, blob.ErrDamaged) {
		return err
	}
	next, err := ranklog.Expire(ctx, s.store, expiry)
	if err != nil || next.Equal(expiry.From) {
		return err
	}
	return s.store.Replace(ctx, videoLogsKey, gang.Encode(next), "application/json")
}
