/**
 * Describes how to compile lmdb's addon from the sources in its package, with our page allocator and page checks
 * (native/lmdb/). The setup and the release use it with their own compilers.
 *
 * Like setup.mjs, this file is plain JavaScript and imports only built-in modules.
 */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** The version whose internals the edits below and src/storage/backend/lmdb-native.ts rely on. */
const lmdbVersion = "3.5.9";

const thisFile = fileURLToPath(import.meta.url);
const ourDirectory = join(dirname(thisFile), "..", "native", "lmdb");
const ourSources = ["free-space.c", "page-checks.c"];

/** Returns the directory of the installed lmdb package. */
export const lmdbDirectory = () => join(dirname(createRequire(thisFile).resolve("lmdb")), "..");

/** Returns the files whose contents determine the addon. */
export const lmdbAddonInputs = () => [
  thisFile,
  ...ourSources.map((name) => join(ourDirectory, name)),
  join(lmdbDirectory(), "package.json"),
];

/** The changes to mdb.c. Each replaces the text from `from` up to, but not including, `to`. Without `to`, it inserts. */
const edits = [
  { from: "MDB_pgstate\tme_pgstate;", text: "struct FreeSpace *me_free_space; MDB_meta me_meta_copies[NUM_METAS];" },
  { from: "const static int MAX_SCAN_SEGMENT", text: ourSources.map((name) => `#include "${name}"`).join("\n") },
  {
    from: "unsigned empty_entries = 0;",
    to: "/* Use new pages from the map when nothing suitable",
    text: `if ((rc = free_space_take(txn, num, &pgno))) goto fail;
      if ((i = pgno != NO_PAGE)) goto search_done;`,
  },
  {
    from: "ssize_t reserved_space;",
    to: "#if MDB_RPAGE_CACHE\nstatic int mdb_rpage_decrypt(MDB_env *env, MDB_ID3 *id3, int rem, int numpgs);",
    text: "return free_space_save(txn); }",
  },
  { from: "/* me_pgstate: */", text: "free_space_end(txn, (mode & MDB_END_OPMASK) == MDB_END_COMMITTED);" },
  { from: "free(env->me_txn0);", text: "free_space_close(env);" },
  { from: "done:\n\t*ret = p;", text: "if (check_page(txn, p, pgno)) return MDB_CORRUPTED;" },
  { from: "data->mv_size = NODEDSZ(leaf);", text: "if (check_node(mc, leaf)) return MDB_CORRUPTED;" },
  {
    from: "data->mv_data = METADATA(omp);\n\tMC_SET_OVPG",
    text: "if ((rc = check_overflow(mc->mc_txn, leaf, omp, ovp.op_pages))) return rc;",
  },
  { from: "(rc = mdb_ovpage_free(mc, omp))", text: "(rc = check_overflow(mc->mc_txn, leaf, omp, ovp.op_pages)) ||" },
  {
    from: 'DPRINTF(("found neighbor page',
    text: "if ((rc = check_siblings(mc->mc_txn, mc->mc_pg[mc->mc_top], mn.mc_pg[mn.mc_top]))) return rc;",
  },
  // An open database that the main tree lacks would otherwise appear to be empty.
  { from: "if (!exact)\n", text: "if ((rc = status_of(mc->mc_txn, exact))) return rc;" },
  {
    from: "if (flags & MDB_PREVSNAPSHOT) {",
    text: "for (int number = 0; number < NUM_METAS; number++) remember_meta(env, number, env->me_metas[number]);",
  },
  // Flag 2 selects the meta page of the last flush, from which no transaction starts.
  { from: "off = offsetof(MDB_meta, mm_mapsize);", text: "if (!(flags & 2)) remember_meta(env, toggle, &meta);" },
  {
    from: "memcpy(txn->mt_dbs, meta->mm_dbs,",
    text: "meta = trusted_meta(env, flags & MDB_TXN_RDONLY ? txn->mt_txnid : txn->mt_txnid - 1, meta);",
  },
];

/** The changes to env.cpp, which make `free_space_measure` a method of the environment. */
const bindingEdits = [
  { from: "void EnvWrap::setupExports(", text: 'extern "C" int free_space_measure(MDB_env *, double *, size_t);' },
  {
    from: 'exports.Set("Env", EnvClass);',
    text: `EnvClass.Get("prototype").As<Object>().Set("measureFreeSpace", Function::New(env, [](const CallbackInfo &call) {
        MDB_env *opened = Unwrap(call.This().As<Object>())->env;
        Float64Array bytes = call[0].As<Float64Array>();
        return Number::New(call.Env(), opened ? free_space_measure(opened, bytes.Data(), bytes.ElementLength()) : EBADF);
      }));`,
  },
];

function onlyIndexOf(source, text) {
  const index = source.indexOf(text);
  if (index !== -1 && index === source.lastIndexOf(text)) return index;
  throw new Error(`lmdb's source must contain ${JSON.stringify(text)} exactly once`);
}

const edited = (source, { from, to = from, text }) =>
  `${source.slice(0, onlyIndexOf(source, from))}${text}\n${source.slice(onlyIndexOf(source, to))}`;

/** The settings of lmdb's binding.gyp and of node-gyp, for the variant that uses only Node-API. */
const flags = [
  "-DMDB_MAXKEYSIZE=0",
  "-DNAPI_DISABLE_CPP_EXCEPTIONS",
  "-DNODE_GYP_MODULE_NAME=lmdb",
  "-DBUILDING_NODE_EXTENSION",
  "-D_FILE_OFFSET_BITS=64",
  "-O3",
  "-w",
  "-fPIC",
  "-fvisibility=hidden",
  "-fno-strict-aliasing",
  "-fno-exceptions",
  "-pthread",
  "-shared",
  ...(process.platform === "darwin" ? ["-undefined", "dynamic_lookup"] : ["-DMDB_USE_ROBUST"]),
];

/** Writes the generated sources to `directory`, and returns the C++ compiler's arguments, except for the output. */
export function prepareLmdbAddon(directory) {
  const lmdb = lmdbDirectory();
  const { version } = JSON.parse(readFileSync(join(lmdb, "package.json"), "utf8"));
  if (version !== lmdbVersion)
    throw new Error(`lmdb ${version} is installed, but exactly version ${lmdbVersion} is required`);
  const [liblmdb, lz4] = ["lmdb/libraries/liblmdb", "lz4/lib"].map((path) => join(lmdb, "dependencies", path));
  const cppSources = readdirSync(join(lmdb, "src")).filter((name) => name.endsWith(".cpp"));
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "mdb.c"), edits.reduce(edited, readFileSync(join(liblmdb, "mdb.c"), "utf8")));
  writeFileSync(
    join(directory, "env.cpp"),
    bindingEdits.reduce(edited, readFileSync(join(lmdb, "src", "env.cpp"), "utf8")),
  );
  // As one unit, they compile several times faster.
  writeFileSync(
    join(directory, "addon.cpp"),
    cppSources
      .sort()
      .map((name) => `#include "${name}"\n`)
      .join(""),
  );
  // One source includes this header, which is not part of Node-API, but uses nothing from it.
  writeFileSync(join(directory, "node_version.h"), "");
  const includes = [
    directory,
    ourDirectory,
    join(lmdb, "src"),
    liblmdb,
    lz4,
    dirname(createRequire(join(lmdb, "package.json")).resolve("node-addon-api")),
    createRequire(thisFile)("node-api-headers").include_dir,
  ];
  const cSources = [join(directory, "mdb.c"), join(liblmdb, "midl.c"), join(liblmdb, "chacha8.c"), join(lz4, "lz4.c")];
  const sources = [join(directory, "addon.cpp"), ...cSources.flatMap((path) => ["-xc", path])];
  return [...flags, ...includes.map((path) => `-I${path}`), ...sources];
}
