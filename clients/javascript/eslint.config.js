import js from '@eslint/js';
import globals from 'globals';

export default [
  js.configs.recommended,
  { languageOptions: { globals: globals.node } },
  { files: ['**/browser.js', '**/page.js'], languageOptions: { globals: globals.browser } },
  // The page that this script drives gets `send` from Playwright.
  { files: ['**/stores.cjs'], languageOptions: { globals: { send: 'readonly' } }, rules: { 'no-unused-vars': ['error', { ignoreRestSiblings: true }] } },
];
