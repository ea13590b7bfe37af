// This file is added to etcd's robustness tests, whose checker needs every Raft entry since the cluster was created. It
// reads them from the WAL of etcd-ts members, whose format native/core/src/wal/codec/ documents. `etcdutl convert`
// cannot supply them, because it writes only the entries that the database lacks.

package report

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	blockBytes, sectorBytes, headerBytes         = 4096, 512, 24
	kindHardState, kindSnapshotMark, kindEntries = 4, 5, 6
	flagInstall                                  = 1
)

var (
	mutex sync.Mutex
	// The open segments of each data directory, in sequence.
	segments = map[string][]*os.File{}
)

// KeepSegments opens each segment soon after it appears, so that it stays readable when a snapshot makes its member
// delete it. A test is too short for a segment to be recycled.
func KeepSegments(cluster *e2e.EtcdProcessCluster) (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			for _, member := range cluster.Procs {
				openSegments(memberDataDir(member))
			}
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	return func() {
		done <- struct{}{}
		for _, files := range segments {
			for _, file := range files {
				file.Close()
			}
		}
		clear(segments)
	}
}

func openSegments(dataDir string) []*os.File {
	mutex.Lock()
	defer mutex.Unlock()
	files := segments[dataDir]
	paths, _ := filepath.Glob(filepath.Join(datadir.ToWALDir(dataDir), "*.seg"))
	for _, path := range paths {
		var sequence int
		fmt.Sscanf(filepath.Base(path), "%x", &sequence)
		if sequence <= len(files) && files[sequence-1].Name() == path {
			continue
		}
		// A known sequence number with another name belongs to a member that has replaced the previous one.
		if file, err := os.Open(path); err == nil {
			files = append(files[:min(sequence-1, len(files))], file)
		}
	}
	segments[dataDir] = files
	return slices.Clone(files)
}

// readAnyWAL is ReadWAL for a member that runs either etcd or etcd-ts.
func readAnyWAL(lg *zap.Logger, dataDir string) (*raftpb.HardState, []*raftpb.Entry, error) {
	files := openSegments(dataDir)
	if len(files) == 0 {
		return ReadWAL(lg, dataDir)
	}
	var log raftLog
	for _, file := range files {
		segment, err := io.ReadAll(io.NewSectionReader(file, 0, math.MaxInt64))
		if err != nil {
			return nil, nil, err
		}
		log.addSegment(segment)
	}
	return &raftpb.HardState{Commit: &log.commit}, log.entries, nil
}

type raftLog struct {
	commit  uint64
	entries []*raftpb.Entry
}

func u32(bytes []byte, at int) int    { return int(binary.LittleEndian.Uint32(bytes[at:])) }
func u64(bytes []byte, at int) uint64 { return binary.LittleEndian.Uint64(bytes[at:]) }

func (l *raftLog) addSegment(segment []byte) {
	for len(segment) > 0 && u32(segment, headerBytes+4) > 0 {
		used, mask := u32(segment, headerBytes+4), segment[headerBytes+16:]
		for at := sectorBytes; at < used; at++ {
			segment[at] ^= mask[at%8]
		}
		// A length of zero is part of a batch that the member is still writing.
		for at := 0; at < used && u32(segment, at+4) > 0; at += u32(segment, at+4) {
			l.addRecord(segment[at:])
		}
		segment = segment[(used+blockBytes-1)/blockBytes*blockBytes:]
	}
}

func (l *raftLog) addRecord(record []byte) {
	kind, flags, index, data := record[8], record[10], u64(record, 16), record[headerBytes:]
	switch {
	case kind == kindHardState:
		l.commit = u64(data, 16)
	case kind == kindSnapshotMark && flags&flagInstall != 0:
		l.truncateFrom(l.commit + 1)
	case kind == kindEntries:
		l.truncateFrom(index)
		term, count := u64(data, 0), u32(data, 8)
		ends, types, bytes := data[16:], data[16+4*count:], data[16+5*count:]
		for i, start := 0, 0; i < count; i, start = i+1, u32(ends, 4*i) {
			l.entries = append(l.entries, &raftpb.Entry{
				Term:  &term,
				Index: new(index + uint64(i)),
				Type:  new(raftpb.EntryType(types[i])),
				Data:  bytes[start:u32(ends, 4*i)],
			})
		}
	}
}

func (l *raftLog) truncateFrom(index uint64) {
	for len(l.entries) > 0 && l.entries[len(l.entries)-1].GetIndex() >= index {
		l.entries = l.entries[:len(l.entries)-1]
	}
}
