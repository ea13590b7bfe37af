/**
 * Returns the environment for running npm, whose registry may need the certificates in NODE_EXTRA_CA_CERTS. The test
 * runner hides that variable from tests (test/suites/run-suite.ts), so it is restored here.
 */
export const npmEnvironment = (): NodeJS.ProcessEnv => {
  const { CALLERS_EXTRA_CA_CERTS: extraCas, ...env } = process.env;
  return extraCas === undefined ? env : { ...env, NODE_EXTRA_CA_CERTS: extraCas };
};
