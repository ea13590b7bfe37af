/*
 * Finds free pages for LMDB, in place of the allocator of the lmdb package. scripts/lmdb-addon.mjs includes this file
 * in mdb.c, whose types and functions it uses. docs/internals/storage-internals.md gives the reasons.
 *
 * A bitmap holds every page that may be reused. Adjacent free pages thus always form one run, and an allocation takes
 * the first run that is long enough. LMDB's tree of free pages has two kinds of records, made of 64-bit words:
 *
 * - A list has a transaction ID as its key, and names the pages that this transaction freed. It starts with the number
 *   of entries. An entry of -n means that the next one is the first of n pages, and 0 is unused. Once no reader and no
 *   recovery can need these pages, a later transaction moves them into the bitmap and deletes the list.
 * - A region has the key REGION_KEY plus its number. It holds a zero, and then REGION_PAGES bits of the bitmap. To the
 *   original allocator, it is an empty list of a future transaction, so earlier releases can still use the file.
 *
 * LMDB's own list of reusable pages, `me_pghead`, always stays NULL. LMDB therefore adds every page that a transaction
 * frees to `mt_free_pgs`. Its compacting copy, which we never use, does not know the regions and fails.
 *
 * Thread: the one that holds LMDB's write lock. Functions that can fail return an LMDB error code, after which the
 * transaction must be aborted.
 */

_Static_assert(sizeof(pgno_t) == 8 && sizeof(txnid_t) == 8, "records consist of 64-bit words");

#define REGION_KEY ((txnid_t)1 << 62)
#define REGION_WORDS 64
#define REGION_PAGES (64 * REGION_WORDS)
#define REGION_BYTES (8 * REGION_WORDS)
#define UNKNOWN_LENGTH UINT32_MAX
/* Page 0 is a meta page, so it is never free. */
#define NO_PAGE 0

typedef struct Region {
  /* Upper bound on the number of consecutive free pages from any page of this region on, also beyond its end. */
  uint32_t run_length_max;
  /* Whether the bitmap differs from this region's record. */
  uint32_t is_changed;
} Region;

typedef struct FreeSpace {
  uint64_t *bitmap;
  Region *regions;
  size_t region_count;
  /* ID of the transaction that may continue with this bitmap, or 0. Any other one reads it from the file. */
  txnid_t next_txnid;
  /* Whether the current transaction has begun to use the bitmap. */
  int is_in_use;
  /* The current transaction has moved the lists with smaller keys into the bitmap. */
  txnid_t merged_end;
} FreeSpace;

static pgno_t smaller_of(pgno_t a, pgno_t b) {
  return a < b ? a : b;
}

/* Returns a word of a record. Records are not aligned. */
static uint64_t word_at(const MDB_val *value, size_t index) {
  uint64_t word;
  memcpy(&word, (const char *)value->mv_data + 8 * index, 8);
  return word;
}

/* Extends the bitmap to at least `page_count` pages. The added ones are not free. */
static int cover_pages(FreeSpace *space, pgno_t page_count) {
  size_t before = space->region_count, count = (page_count + REGION_PAGES - 1) / REGION_PAGES;
  if (count <= before) return MDB_SUCCESS;
  uint64_t *bitmap = realloc(space->bitmap, count * REGION_BYTES);
  if (bitmap == NULL) return ENOMEM;
  space->bitmap = bitmap;
  Region *regions = realloc(space->regions, count * sizeof(Region));
  if (regions == NULL) return ENOMEM;
  space->regions = regions;
  memset(bitmap + before * REGION_WORDS, 0, (count - before) * REGION_BYTES);
  memset(regions + before, 0, (count - before) * sizeof(Region));
  space->region_count = count;
  return MDB_SUCCESS;
}

static void mark_pages(FreeSpace *space, pgno_t first, pgno_t count, int is_free) {
  for (pgno_t page = first; page < first + count; page++) {
    uint64_t bit = (uint64_t)1 << (page % 64);
    if (is_free) space->bitmap[page / 64] |= bit;
    else space->bitmap[page / 64] &= ~bit;
    space->regions[page / REGION_PAGES].is_changed = 1;
  }
}

/* Returns the first page from `page` on that is in the given state, or `end` if there is none before it. */
static pgno_t find_page(const FreeSpace *space, pgno_t page, pgno_t end, int is_free) {
  for (; page < end; page = (page | 63) + 1) {
    uint64_t word = space->bitmap[page / 64];
    uint64_t matches = (is_free ? word : ~word) >> (page % 64);
    if (matches != 0) return smaller_of(end, page + __builtin_ctzll(matches));
  }
  return end;
}

/* Returns the start of a region's first run of `count` free pages. If it has none, records its longest run. */
static pgno_t find_run(FreeSpace *space, size_t region, pgno_t count) {
  pgno_t end = (region + 1) * REGION_PAGES, bitmap_end = space->region_count * REGION_PAGES, longest = 0;
  pgno_t first = find_page(space, region * REGION_PAGES, end, 1);
  while (first < end) {
    pgno_t length = find_page(space, first, smaller_of(first + count, bitmap_end), 0) - first;
    if (length == count) return first;
    if (length > longest) longest = length;
    first = find_page(space, first + length, end, 1);
  }
  space->regions[region].run_length_max = longest;
  return NO_PAGE;
}

/*
 * Discards the bounds of the regions that have gained free pages, and of those whose last run may reach such a one. No
 * page has been taken since the last commit, so every change is a gain.
 */
static void forget_run_lengths(FreeSpace *space) {
  int has_grown = 0;
  for (size_t region = space->region_count; region-- > 0;) {
    int ends_free = space->bitmap[(region + 1) * REGION_WORDS - 1] >> 63;
    has_grown = space->regions[region].is_changed || (has_grown && ends_free);
    if (has_grown) space->regions[region].run_length_max = UNKNOWN_LENGTH;
  }
}

/* Replaces the bitmap with the stored one. */
static int read_regions(FreeSpace *space, MDB_cursor *cursor) {
  pgno_t page_count = cursor->mc_txn->mt_next_pgno;
  txnid_t first_key = REGION_KEY;
  MDB_val key = {sizeof first_key, &first_key}, value;
  size_t region_min = 0;
  space->region_count = 0;
  int error = cover_pages(space, page_count);
  for (MDB_cursor_op step = MDB_SET_RANGE; !error && !(error = mdb_cursor_get(cursor, &key, &value, step));) {
    size_t region = word_at(&key, 0) - REGION_KEY;
    if (region < region_min || region >= space->region_count || value.mv_size != 8 + REGION_BYTES) return MDB_CORRUPTED;
    region_min = region + 1;
    memcpy(space->bitmap + region * REGION_WORDS, (const char *)value.mv_data + 8, REGION_BYTES);
    space->regions[region].run_length_max = UNKNOWN_LENGTH;
    step = MDB_NEXT;
  }
  if (error != MDB_NOTFOUND) return error;
  pgno_t end = space->region_count * REGION_PAGES;
  int is_valid = find_page(space, 0, NUM_METAS, 1) == NUM_METAS && find_page(space, page_count, end, 1) == end;
  return is_valid ? MDB_SUCCESS : MDB_CORRUPTED;
}

static int merge_list(FreeSpace *space, const MDB_val *list, pgno_t page_count) {
  if (list->mv_size < 8 || word_at(list, 0) >= list->mv_size / 8) return MDB_CORRUPTED;
  pgno_t length = 1;
  for (size_t i = 1; i <= word_at(list, 0); i++) {
    pgno_t entry = word_at(list, i);
    if ((int64_t)entry < 0) length = -entry;
    if ((int64_t)entry <= 0) continue;
    if (entry < NUM_METAS || entry >= page_count || length > page_count - entry) return MDB_CORRUPTED;
    mark_pages(space, entry, length, 1);
    length = 1;
  }
  return MDB_SUCCESS;
}

/* Moves the lists whose pages may now be reused into the bitmap. */
static int merge_lists(FreeSpace *space, MDB_cursor *cursor) {
  pgno_t page_count = cursor->mc_txn->mt_next_pgno;
  MDB_val key, list;
  space->merged_end = mdb_find_oldest(cursor->mc_txn);
  int error = cover_pages(space, page_count);
  for (MDB_cursor_op step = MDB_FIRST; !error && !(error = mdb_cursor_get(cursor, &key, &list, step));) {
    if (word_at(&key, 0) >= space->merged_end) break;
    error = merge_list(space, &list, page_count);
    step = MDB_NEXT;
  }
  forget_run_lengths(space);
  return error == MDB_NOTFOUND ? MDB_SUCCESS : error;
}

/* Brings the bitmap up to date, once per transaction. This happens before the transaction changes any record. */
static int begin_use(MDB_txn *txn) {
  MDB_env *env = txn->mt_env;
  if (env->me_free_space == NULL && (env->me_free_space = calloc(1, sizeof(FreeSpace))) == NULL) return ENOMEM;
  FreeSpace *space = env->me_free_space;
  if (space->is_in_use) return MDB_SUCCESS;
  space->is_in_use = 1;
  MDB_cursor cursor;
  mdb_cursor_init(&cursor, txn, FREE_DBI, NULL);
  int error = space->next_txnid == txn->mt_txnid ? MDB_SUCCESS : read_regions(space, &cursor);
  return error ? error : merge_lists(space, &cursor);
}

/*
 * Takes `count` consecutive free pages, and stores the number of the first in `first`. That is NO_PAGE if the file must
 * grow instead. A nested transaction never reuses pages, because its abort would have to return them.
 */
static int free_space_take(MDB_txn *txn, pgno_t count, pgno_t *first) {
  *first = NO_PAGE;
  if (txn->mt_parent != NULL) return MDB_SUCCESS;
  int error = begin_use(txn);
  if (error) return error;
  FreeSpace *space = txn->mt_env->me_free_space;
  for (size_t region = 0; region < space->region_count && *first == NO_PAGE; region++) {
    if (space->regions[region].run_length_max >= count) *first = find_run(space, region, count);
  }
  if (*first != NO_PAGE) mark_pages(space, *first, count, 0);
  return MDB_SUCCESS;
}

static int delete_merged_lists(const FreeSpace *space, MDB_cursor *cursor) {
  MDB_val key;
  int error;
  while (!(error = mdb_cursor_get(cursor, &key, NULL, MDB_FIRST)) && word_at(&key, 0) < space->merged_end) {
    if ((error = mdb_cursor_del(cursor, 0))) return error;
  }
  return error == MDB_NOTFOUND ? MDB_SUCCESS : error;
}

static int write_region(FreeSpace *space, MDB_cursor *cursor, size_t region) {
  txnid_t number = REGION_KEY + region;
  uint64_t words[1 + REGION_WORDS] = {0};
  MDB_val key = {sizeof number, &number}, value = {sizeof words, words};
  memcpy(words + 1, space->bitmap + region * REGION_WORDS, REGION_BYTES);
  /* The put may take a page from this very region, and so set the flag again. */
  space->regions[region].is_changed = 0;
  return mdb_cursor_put(cursor, &key, &value, 0);
}

/* Writes the list of the first `count` pages that the transaction has freed, with room for `capacity` entries. */
static int write_list(MDB_cursor *cursor, pgno_t count, pgno_t capacity) {
  MDB_txn *txn = cursor->mc_txn;
  MDB_val key = {sizeof txn->mt_txnid, &txn->mt_txnid}, list = {8 * (1 + capacity), NULL};
  /* The put can reallocate `mt_free_pgs`, so the entries are copied after it. */
  int error = mdb_cursor_put(cursor, &key, &list, MDB_RESERVE);
  if (error) return error;
  memset(list.mv_data, 0, 8 * (1 + capacity));
  memcpy(list.mv_data, &count, 8);
  memcpy((char *)list.mv_data + 8, txn->mt_free_pgs + 1, 8 * count);
  return MDB_SUCCESS;
}

/*
 * Writes the changed regions and the transaction's list. That itself takes and frees pages, so it repeats until nothing
 * has changed. LMDB copies each page of the tree only once per transaction, and overwrites a value of unchanged size in
 * place. The list gets spare room, because replacing a long one frees enough pages to outgrow the replacement.
 */
static int write_records(FreeSpace *space, MDB_cursor *cursor) {
  pgno_t listed = 0, capacity = 0;
  for (int has_written = 1, error; has_written;) {
    has_written = 0;
    for (size_t region = 0; region < space->region_count; region++) {
      if (!space->regions[region].is_changed) continue;
      if ((error = write_region(space, cursor, region))) return error;
      has_written = 1;
    }
    if (listed == cursor->mc_txn->mt_free_pgs[0]) continue;
    listed = cursor->mc_txn->mt_free_pgs[0];
    if (listed > capacity) capacity = listed + listed / 16;
    if ((error = write_list(cursor, listed, capacity))) return error;
    has_written = 1;
  }
  return MDB_SUCCESS;
}

/* Updates the tree of free pages before a commit. */
static int free_space_save(MDB_txn *txn) {
  int error = begin_use(txn);
  if (error) return error;
  FreeSpace *space = txn->mt_env->me_free_space;
  MDB_cursor cursor;
  mdb_cursor_init(&cursor, txn, FREE_DBI, NULL);
  /* When the tree gains a level, LMDB corrects only the cursors that are registered with the transaction. */
  cursor.mc_next = txn->mt_cursors[FREE_DBI];
  txn->mt_cursors[FREE_DBI] = &cursor;
  error = delete_merged_lists(space, &cursor);
  if (!error) error = write_records(space, &cursor);
  txn->mt_cursors[FREE_DBI] = cursor.mc_next;
  return error;
}

/* Called at the end of each write transaction that is not nested. */
static void free_space_end(MDB_txn *txn, int is_committed) {
  FreeSpace *space = txn->mt_env->me_free_space;
  if (space == NULL || !space->is_in_use) return;
  space->is_in_use = 0;
  space->next_txnid = is_committed ? txn->mt_txnid + 1 : 0;
}

static void free_space_close(MDB_env *env) {
  FreeSpace *space = env->me_free_space;
  if (space == NULL) return;
  free(space->bitmap);
  free(space->regions);
  free(space);
  env->me_free_space = NULL;
}

static void count_runs(const FreeSpace *space, size_t page_bytes, double *bytes, size_t class_count) {
  pgno_t end = space->region_count * REGION_PAGES;
  for (pgno_t first = 0, length = 0; (first = find_page(space, first + length, end, 1)) < end;) {
    length = find_page(space, first, end, 0) - first;
    for (size_t i = 0, pages = 1; i < class_count && pages <= length; i++, pages *= 2) {
      /* Only a rest that is shorter than the allocation can stay unused. */
      bytes[i] += (length - (pages - 1)) * page_bytes;
    }
  }
}

/*
 * Adds to each `bytes[i]` how much later transactions can take without growing the file, if no allocation exceeds 2^i
 * pages. It builds its own bitmap from the last commit, so any thread may call it.
 */
int free_space_measure(MDB_env *env, double *bytes, size_t class_count) {
  MDB_txn *txn;
  int error = mdb_txn_begin(env, NULL, MDB_RDONLY, &txn);
  if (error) return error;
  FreeSpace space = {0};
  MDB_cursor cursor;
  mdb_cursor_init(&cursor, txn, FREE_DBI, NULL);
  error = read_regions(&space, &cursor);
  if (!error) error = merge_lists(&space, &cursor);
  if (!error) count_runs(&space, env->me_psize, bytes, class_count);
  free(space.bitmap);
  free(space.regions);
  mdb_txn_abort(txn);
  return error;
}
