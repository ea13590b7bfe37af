/*
 * Keeps LMDB from writing outside its memory if the file becomes corrupt while it is open. scripts/lmdb-addon.mjs
 * includes this file in mdb.c, whose types and functions it uses.
 *
 * A write transaction moves nodes within its copies of pages, so it checks all nodes of each page that it takes from
 * the file. A read checks only page headers and the node that it returns. Keys and values are left to their checksums.
 *
 * A file that passes the verification at startup (native/core/src/lmdb/page.rs) must pass these checks too. Neither
 * accepts LMDB's duplicate keys, encryption or page checksums, and these checks assume that the map is read-only.
 *
 * Thread: that of the transaction. Each `check_` function returns MDB_SUCCESS or MDB_CORRUPTED.
 */

/* The page flags that LMDB acts on. */
#define KIND_FLAGS (P_BRANCH | P_LEAF | P_OVERFLOW | P_META | P_LEAF2 | P_SUBP | P_LOOSE | P_KEEP)
/* Room for a key in the buffer to which lmdb's bindings copy it. */
#define KEY_BYTES_MAX 4026

static int status_of(MDB_txn *txn, int is_valid) {
  if (is_valid) return MDB_SUCCESS;
  /* Some callers in LMDB ignore the status, so the transaction itself must refuse further changes. */
  if (!(txn->mt_flags & MDB_TXN_RDONLY)) txn->mt_flags |= MDB_TXN_ERROR;
  return MDB_CORRUPTED;
}

/* LMDB uses a tree's depth as an index into a cursor. */
static int is_valid_tree(const MDB_node *node) {
  MDB_db tree;
  if (NODEDSZ(node) != sizeof tree) return 0;
  memcpy(&tree, (const char *)node + NODESIZE + NODEKSZ(node), sizeof tree);
  return tree.md_depth <= CURSOR_STACK && (tree.md_depth == 0) == (tree.md_root == P_INVALID);
}

/* Returns the size of the node at offset `start` of a branch or leaf, or 0 if it is malformed. */
static inline size_t node_bytes_at(const MDB_page *page, size_t page_bytes, size_t start) {
  if (start % 2 != 0 || start < PAGEBASE + page->mp_upper || start > page_bytes - NODESIZE) return 0;
  const MDB_node *node = (const MDB_node *)((const char *)page + start);
  /* In a branch, the flags and the value's size hold the number of the child. */
  unsigned flags = IS_LEAF(page) ? node->mn_flags : 0;
  size_t bytes = NODESIZE + NODEKSZ(node);
  if (IS_LEAF(page)) bytes += flags == F_BIGDATA ? sizeof(MDB_ovpage) : NODEDSZ(node);
  if (bytes > page_bytes - start || NODEKSZ(node) > KEY_BYTES_MAX) return 0;
  int is_valid = flags == 0 || flags == F_BIGDATA || (flags == F_SUBDATA && is_valid_tree(node));
  return is_valid ? bytes + bytes % 2 : 0;
}

static void toggle_boundary(uint64_t *boundaries, size_t offset) {
  boundaries[offset / 64] ^= (uint64_t)1 << (offset % 64);
}

/*
 * Returns whether the nodes fill the page after its free space, without a gap or an overlap. They do if their sizes add
 * up to that of the area, and all boundaries of the nodes and of the area occur in pairs.
 */
static int has_valid_nodes(const MDB_page *page, size_t page_bytes) {
  const indx_t *offsets = (const indx_t *)((const char *)page + PAGEHDRSZ);
  uint64_t boundaries[MAX_PAGESIZE / 64 + 1], unpaired = 0;
  size_t words = page_bytes / 64 + 1, end = PAGEBASE + page->mp_upper;
  memset(boundaries, 0, words * sizeof *boundaries);
  toggle_boundary(boundaries, end);
  toggle_boundary(boundaries, page_bytes);
  for (size_t i = 0, count = NUMKEYS(page); i < count; i++) {
    size_t start = PAGEBASE + offsets[i], bytes = node_bytes_at(page, page_bytes, start);
    if (bytes == 0) return 0;
    toggle_boundary(boundaries, start);
    toggle_boundary(boundaries, start + bytes);
    end += bytes;
  }
  for (size_t i = 0; i < words; i++) unpaired |= boundaries[i];
  return end == page_bytes && unpaired == 0;
}

static int has_valid_header(const MDB_txn *txn, const MDB_page *page, pgno_t number) {
  unsigned kind = page->mp_flags & KIND_FLAGS;
  if (page->mp_pgno != number) return 0;
  if (kind == P_OVERFLOW) return page->mp_pages <= txn->mt_next_pgno - number;
  return (kind == P_BRANCH || kind == P_LEAF) && page->mp_lower % 2 == 0 && page->mp_lower <= page->mp_upper &&
         PAGEBASE + page->mp_upper <= txn->mt_env->me_psize;
}

/*
 * LMDB changes a page in place unless an earlier transaction wrote it. The file has pages of the current one only if
 * that has become so large that it spilled them.
 */
static int has_valid_txnid(const MDB_txn *txn, const MDB_page *page) {
  if (page->mp_txnid != txn->mt_txnid) return page->mp_txnid < txn->mt_txnid;
  while (txn != NULL && txn->mt_spill_pgs == NULL) txn = txn->mt_parent;
  return txn != NULL;
}

/* Checks a page in the file's map before LMDB uses it. */
static int check_page(MDB_txn *txn, const MDB_page *page, pgno_t number) {
  int is_valid = has_valid_header(txn, page, number);
  if (is_valid && !(txn->mt_flags & MDB_TXN_RDONLY))
    is_valid = has_valid_txnid(txn, page) && (IS_OVERFLOW(page) || has_valid_nodes(page, txn->mt_env->me_psize));
  return status_of(txn, is_valid);
}

/* Checks a node of the cursor's leaf before LMDB returns its key and value. */
static int check_node(const MDB_cursor *cursor, const MDB_node *node) {
  const MDB_page *page = cursor->mc_pg[cursor->mc_top];
  size_t start = (const char *)node - (const char *)page;
  return status_of(cursor->mc_txn, node_bytes_at(page, cursor->mc_txn->mt_env->me_psize, start) != 0);
}

/* Checks that a node's value fits the `count` overflow pages to which it refers, before LMDB reads or frees them. */
static int check_overflow(MDB_txn *txn, const MDB_node *node, const MDB_page *first, pgno_t count) {
  pgno_t needed = OVPAGES((size_t)NODEDSZ(node), txn->mt_env->me_psize);
  return status_of(txn, IS_OVERFLOW(first) && first->mp_pages == count && needed <= count);
}

/* Checks two children of a branch before LMDB moves nodes between them. */
static int check_siblings(MDB_txn *txn, const MDB_page *a, const MDB_page *b) {
  return status_of(txn, a != b && ((a->mp_flags ^ b->mp_flags) & (P_BRANCH | P_LEAF)) == 0);
}

/*
 * Keeps a copy of meta page 0 or 1. No check could tell a wrong root or last page from a right one, and LMDB would then
 * overwrite pages that are in use.
 */
static void remember_meta(MDB_env *env, int number, const MDB_meta *meta) {
  env->me_meta_copies[number] = *meta;
  /* Readers must see the copy before LMDB publishes its transaction ID. */
  __atomic_thread_fence(__ATOMIC_RELEASE);
}

/* Returns the meta page from which a transaction starts: the copy, or `mapped` after a commit by another process. */
static MDB_meta *trusted_meta(MDB_env *env, txnid_t last_commit, MDB_meta *mapped) {
  MDB_meta *copy = &env->me_meta_copies[last_commit % NUM_METAS];
  return last_commit != 0 && copy->mm_txnid == last_commit ? copy : mapped;
}
